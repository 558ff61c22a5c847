package corpus

// BackendFor names the backend that stands for an upstream address.
func (c *Case) BackendFor(host string, port int) (name string, servicePort int) {
	return c.backendFor(host, port)
}
