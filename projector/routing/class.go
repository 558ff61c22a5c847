package routing

// Class is an IngressClass whose Ingresses are for this installation.
type Class struct {
	// Default means that it is also the class of Ingresses that name none.
	Default bool
	// Emissary means that it names Emissary's controller.
	Emissary bool
}

// DefaultClass is the name by which an Ingress without a class refers to a default one. No object has this name.
const DefaultClass = "(default)"

// Claims returns a ClassClaim for each name by which Ingresses refer to the class. name is that of its object.
func (c Class) Claims(name string) []string {
	if c.Default {
		return []string{ClassClaim(name), ClassClaim(DefaultClass)}
	}
	return []string{ClassClaim(name)}
}
