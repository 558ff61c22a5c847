package command

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// exposed says what becomes more exposed when an object is served in another
// version than now; nil is one that is absent. It knows what takes protection
// away by itself: authentication, rate limits, lists of addresses, redirects to
// TLS, and hosts that come back. It does not know what a changed match lets in.
// Client certificates are looked at in what is compiled.
func exposed(k ledger.ObjectKey, now, then *projector.Object) ([]Exposure, error) {
	is, err := projector.MeaningOf(now, nil)
	if err != nil {
		return nil, err
	}
	was, err := projector.MeaningOf(then, nil)
	if err != nil {
		return nil, err
	}
	var out []Exposure
	add := func(format string, args ...any) {
		out = append(out, Exposure{k, fmt.Sprintf(format, args...)})
	}
	const yes = "true"
	switch k.Kind {
	case "AuthService":
		switch {
		case was.Absent():
			add("authentication is gone")
		case string(was.At("spec.failure_mode_allow")) == yes && string(is.At("spec.failure_mode_allow")) != yes:
			add("requests pass while the AuthService fails")
		}
	case "RateLimitService":
		if was.Absent() {
			add("rate limits are gone")
		}
	case "Mapping":
		if string(was.At("spec.bypass_auth")) == yes && string(is.At("spec.bypass_auth")) != yes {
			add("requests pass without authentication (spec.bypass_auth)")
		}
	case "Host":
		switch {
		case then == nil:
		case now == nil || hostname(is) != hostname(was):
			add("host %s is served again", hostname(was))
		case string(was.At("spec.requestPolicy.insecure.action")) == `"Route"` && string(is.At("spec.requestPolicy.insecure.action")) != `"Route"`:
			add("host %s is served without TLS (spec.requestPolicy.insecure.action)", hostname(was))
		}
	case "TCPMapping":
		if now == nil {
			add("its port is served again")
		}
	case "Ingress":
		if now == nil {
			add("its hosts are served again")
		}
	case "Module":
		for _, list := range []string{"ip_allow", "ip_deny"} {
			path := "spec.config." + list
			before, after := addresses(is.At(path)), addresses(was.At(path))
			widened := false
			if list == "ip_allow" {
				widened = before != nil && (after == nil || slices.ContainsFunc(after, func(a string) bool { return !slices.Contains(before, a) }))
			} else {
				widened = slices.ContainsFunc(before, func(a string) bool { return !slices.Contains(after, a) })
			}
			if widened {
				add("more addresses are let in (%s)", path)
			}
		}
	}
	return out, nil
}

func hostname(m projector.Meaning) string {
	var name string
	if json.Unmarshal(m.At("spec.hostname"), &name) != nil || name == "" {
		return "*"
	}
	return name
}

// addresses returns the entries of a list of addresses as they are written, nil
// when there is no list.
func addresses(raw json.RawMessage) []string {
	var entries []json.RawMessage
	if json.Unmarshal(raw, &entries) != nil {
		return nil
	}
	out := make([]string, len(entries))
	for i, e := range entries {
		out[i] = string(e)
	}
	return out
}
