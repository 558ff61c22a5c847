package emissary

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"golang.org/x/net/idna"

	"github.com/chancery-dev/chancery/projector"
)

// ParseHostname reads a host name or glob, which may have a port, and returns the name as it is compared: in lower case,
// without the dot of the DNS root, and with international labels in ASCII (RFC 5891), as clients send them.
func ParseHostname(s string) (name, port string, err error) {
	name = s
	if i := strings.LastIndexByte(s, ':'); i > 0 && !isIP(s) && !strings.HasSuffix(s, "]") {
		if _, err := strconv.ParseUint(s[i+1:], 10, 16); err != nil {
			return "", "", fmt.Errorf("%q is not a port", s[i+1:])
		}
		name, port = s[:i], s[i+1:]
	}
	if len(name) > 1 {
		name = strings.TrimSuffix(name, ".")
	}
	if len(name) > 1 && strings.HasSuffix(name, ".") {
		return "", "", errors.New("it ends with an empty label")
	}
	for i := range len(name) {
		if name[i] >= 0x80 {
			name, err = names.ToASCII(name)
			return name, port, err
		}
	}
	return strings.ToLower(name), port, nil
}

// names allows what is in the names of hosts beside letters and digits, such as "*" and "_".
var names = idna.New(idna.MapForLookup(), idna.Transitional(false), idna.StrictDomainName(false))

// hostname reads the field of a resource, in which a port has no effect.
func hostname(f *findings, path, s string) (string, bool) {
	name, port, err := ParseHostname(s)
	if err != nil {
		f.errorf(projector.CodeHostname, path, fmt.Sprintf("%q is not a hostname: %v", s, err))
		return "", false
	}
	if port != "" {
		f.warnf(projector.CodeNoEffect, path, fmt.Sprintf("port %s has no effect: requests for %s are accepted on every port; to distinguish ports, set them in the hostname of Mappings", port, name))
	}
	return name, true
}

// ComparableName returns a name in the form used for comparison. An invalid name is returned
// unchanged.
func ComparableName(s string) string {
	if name, _, err := ParseHostname(s); err == nil {
		return name
	}
	return s
}

func comparableNames(list []string) []string {
	if len(list) == 0 {
		return nil
	}
	out := make([]string, len(list))
	for i, s := range list {
		out[i] = ComparableName(s)
	}
	return out
}
