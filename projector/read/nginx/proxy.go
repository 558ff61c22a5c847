package nginx

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/internal/lazyregexp"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/routing"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

var (
	sizeFormat       = lazyregexp.New(`^\d{1,12}[kK]?$|^\d{1,9}[mMgG]$`)
	conditionsFormat = regexp.MustCompile(`^(?:(?:error|timeout|invalid_header|http_(?:50[0234]|40[34]|429)|non_idempotent|off)\s*)+$`)
	protocolFormat   = regexp.MustCompile(`^(?i:https?|grpcs?|auto_http|fcgi)$`)
	onOrOff          = regexp.MustCompile(`^(?:on|off)$`)
	vhostFormat      = lazyregexp.New(`^[-\w.:$]{1,256}$`)
)

// maxRetries bounds the retries of a request. They multiply if a route leads back to the gateway.
const maxRetries = 3

// readProxy reads the limit of bodies, the timeouts and the retries.
func (r *reader) readProxy() {
	size := strings.ToLower(r.value("proxy-body-size", sizeFormat, "1m"))
	number := strings.TrimRight(size, "kmg")
	n, _ := strconv.ParseInt(number, 10, 64) // it has been matched
	r.maxBody = n << map[string]int{"k": 10, "m": 20, "g": 30}[size[len(number):]]

	// nginx limits the time between two reads or writes, and not that of a request.
	read, send := r.seconds("proxy-read-timeout", 60), r.seconds("proxy-send-timeout", 60)
	r.idle = max(read, send)
	r.retry = r.readRetry()
	r.retry.PerTryIdle = &read
	r.stated.Idle = r.annotation("proxy-read-timeout")+r.annotation("proxy-send-timeout") != ""
	r.stated.Retry = r.annotation("proxy-read-timeout")+r.annotation("proxy-next-upstream")+r.annotation("proxy-next-upstream-tries") != ""
}

func (r *reader) seconds(name string, otherwise int) time.Duration {
	return time.Duration(max(1, r.number(name, otherwise))) * time.Second
}

func (r *reader) readRetry() *ir.Retry {
	conditions := strings.Fields(r.value("proxy-next-upstream", conditionsFormat, "error timeout"))
	var statuses []uint32
	for _, condition := range conditions {
		if status, err := strconv.Atoi(strings.TrimPrefix(condition, "http_")); err == nil {
			statuses = append(statuses, uint32(status))
		}
	}
	retries := maxRetries // for 0, which means all endpoints
	if tries := r.number("proxy-next-upstream-tries", 3); tries > 0 {
		retries = min(tries-1, maxRetries)
	}
	if slices.Contains(conditions, "off") {
		retries = 0
	}
	retry := routing.RetryOn(uint32(retries), statuses)
	if !slices.Contains(conditions, "timeout") { // to Envoy, a timeout is a reset
		retry.On = strings.Replace(retry.On, "reset", "reset-before-request", 1)
	}
	if !slices.Contains(conditions, "non_idempotent") && !r.controller.enabled("retry-non-idempotent", false) {
		retry.Methods = []string{"GET", "HEAD", "OPTIONS", "PUT", "DELETE"}
	}
	return retry
}

// Backend says how the backends of an Ingress are called.
type Backend struct {
	Connect        time.Duration
	HTTP2          bool
	TLS            *ir.ClientTLS
	Secrets        []ir.SecretRef
	ServiceAddress bool // requests go to the address of the Service, and not to its endpoints
	Sticky         bool // the routes hash requests
}

func (r *reader) readBackend() {
	b := &r.Backend
	b.Connect = r.seconds("proxy-connect-timeout", 5)
	b.ServiceAddress = r.enabled("service-upstream", false)
	r.vhost = r.value("upstream-vhost", vhostFormat, "")
	protocol := strings.ToUpper(r.value("backend-protocol", protocolFormat, "HTTP"))
	b.HTTP2 = strings.HasPrefix(protocol, "GRPC")
	switch protocol {
	case "HTTPS", "GRPCS":
		b.TLS = &ir.ClientTLS{}
		r.readBackendTLS()
	case "AUTO_HTTP", "FCGI":
		r.notef(projector.Warning, "backend-protocol", "%s is not supported, so the backends get HTTP: write HTTP, HTTPS, GRPC or GRPCS", protocol)
	}
}

func (r *reader) readBackendTLS() {
	const name = "proxy-ssl-secret"
	if r.annotation(name) == "" {
		return
	}
	ca, secret := r.authority(name)
	if ca == nil {
		return
	}
	b := &r.Backend
	server := r.value("proxy-ssl-name", plainName, "upstream_balancer") // that is what nginx calls every backend
	if r.value("proxy-ssl-server-name", onOrOff, "off") == "on" {
		b.TLS.SNI = server
	}
	if r.value("proxy-ssl-verify", onOrOff, "off") == "on" {
		b.TLS.CA, b.TLS.SANs = ca.Name, []ir.StringMatch{{Exact: server}}
		b.Secrets = append(b.Secrets, *ca)
	}
	if secret.Has("tls.crt") && secret.Has("tls.key") {
		certificate := routing.SecretNeed(ca.Cluster, ca.Namespace, ca.Secret, ir.UseCertificate)
		b.TLS.Certificate = certificate.Name
		b.Secrets = append(b.Secrets, certificate)
	}
}
