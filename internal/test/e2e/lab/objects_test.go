package lab_test

import (
	"encoding/base64"
	"fmt"
	"strings"
)

func documents(d ...string) string { return strings.Join(d, "---\n") }

// api is the version of Emissary's resources that a cluster has: west stores v2, and knows nothing newer.
func (m *member) api() string {
	if m.name == "west" {
		return "getambassador.io/v2"
	}
	return "getambassador.io/v3alpha1"
}

// listeners returns the Listeners of a cluster, on 8080 and 8443, and the resolver of its Mappings.
func (m *member) listeners() string {
	one := func(name string, port int, protocol string) string {
		return fmt.Sprintf(`apiVersion: getambassador.io/v3alpha1
kind: Listener
metadata: {name: %s, namespace: default}
spec: {port: %d, protocol: %s, securityModel: XFP, hostBinding: {namespace: {from: ALL}}}
`, name, port, protocol)
	}
	return documents(one("http", 8080, "HTTP"), one("https", 8443, "HTTPS"), "apiVersion: "+m.api()+`
kind: KubernetesEndpointResolver
metadata: {name: endpoint, namespace: default}
spec: {}
`)
}

// host returns a Host that routes cleartext too; secret is the name of its certificate, "" for none.
func (m *member) host(name, hostname, secret string) string {
	tls := ""
	if secret != "" {
		tls = fmt.Sprintf(", tlsSecret: {name: %s}", secret)
	}
	return fmt.Sprintf(`apiVersion: %s
kind: Host
metadata: {name: %s, namespace: default}
spec: {hostname: %s%s, requestPolicy: {insecure: {action: Route}}}
`, m.api(), name, hostname, tls)
}

// mapping returns a Mapping to the endpoints of a Service; more are further fields of its spec.
func (m *member) mapping(name, hostname, prefix, service string, more ...string) string {
	field := "hostname: "
	if m.api() == "getambassador.io/v2" {
		field = "host: "
	}
	fields := append([]string{field + hostname, "prefix: " + prefix, "service: " + service, "resolver: endpoint"}, more...)
	return fmt.Sprintf(`apiVersion: %s
kind: Mapping
metadata: {name: %s, namespace: default}
spec: {%s}
`, m.api(), name, strings.Join(fields, ", "))
}

// app returns a Deployment of an echo backend that answers with its version, and its Service.
func app(name, version string, replicas int) string {
	return documents(fmt.Sprintf(`apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s, namespace: default}
spec:
  replicas: %[3]d
  selector: {matchLabels: {app: %[1]s}}
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  template:
    metadata: {labels: {app: %[1]s}}
    spec:
      containers:
      - name: echo
        image: chancery-testbed/echo
        env:
        - {name: VERSION, value: %[2]s}
        - {name: DRAIN, value: 8s} # until all have heard, on a slow machine too; it is killed after 10 s
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        ports: [{containerPort: 8080}]
        readinessProbe: {httpGet: {path: /, port: 8080}, periodSeconds: 1}
`, name, version, replicas), fmt.Sprintf(`apiVersion: v1
kind: Service
metadata: {name: %[1]s, namespace: default}
spec:
  selector: {app: %[1]s}
  ports: [{port: 80, targetPort: 8080}]
`, name))
}

// tlsSecret returns a Secret with a certificate and its key.
func tlsSecret(name string, cert, key []byte) string {
	enc := base64.StdEncoding.EncodeToString
	return fmt.Sprintf(`apiVersion: v1
kind: Secret
metadata: {name: %s, namespace: default}
type: kubernetes.io/tls
data: {tls.crt: %s, tls.key: %s}
`, name, enc(cert), enc(key))
}
