package nginx

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/internal/lazyregexp"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// access has the protections that need no service.
type access struct {
	allow, deny []string
	limits      *ir.Enforcer
	passwords   *ir.Enforcer
}

func (r *reader) readAccess() {
	// An annotation replaces the list of the ConfigMap.
	allow := "allowlist-source-range"
	if r.annotation(allow) == "" {
		allow = "whitelist-source-range"
	}
	a := &r.access
	a.allow = r.ranges(allow)
	if slices.Contains(a.allow, "0.0.0.0/0") && slices.Contains(a.allow, "::/0") { // as on the solvers of cert-manager
		a.allow = nil
	}
	a.deny = r.ranges("denylist-source-range")
	a.deny = append(a.deny, r.parseRanges("block-cidrs", r.controller.config["block-cidrs"])...)
	r.readLimits()
	r.readPasswords()
}

func (r *reader) ranges(name string) []string {
	return r.parseRanges(name, cmp.Or(r.annotation(name), r.controller.config[name]))
}

// parseRanges returns the addresses and ranges in a list. An invalid entry closes the Ingress, even an empty one.
func (r *reader) parseRanges(name, text string) (ranges []string) {
	if strings.TrimSpace(text) == "" {
		return nil
	}
	for entry := range strings.SplitSeq(text, ",") {
		entry = strings.TrimSpace(entry)
		prefix, err := netip.ParsePrefix(entry)
		if address, notAddress := netip.ParseAddr(entry); notAddress == nil && address.Zone() == "" {
			prefix, err = address.Unmap().Prefix(address.Unmap().BitLen())
		}
		if err != nil || prefix.Addr().Is4In6() {
			r.fault(name, fmt.Sprintf("%.60q is not an address, or a range such as 10.0.0.0/8", entry), "correct the list")
			return nil
		}
		ranges = append(ranges, prefix.Masked().String())
	}
	return ranges
}

func (r *reader) readLimits() {
	e := &ir.Enforcer{LimitStatus: 503}
	if status, _ := strconv.Atoi(r.controller.config["limit-req-status-code"]); slices.Contains([]int{403, 429}, status) {
		e.LimitStatus = uint32(status)
	}
	for _, period := range []time.Duration{time.Second, time.Minute} {
		name := map[time.Duration]string{time.Second: "limit-rps", time.Minute: "limit-rpm"}[period]
		if text := r.annotation(name); text != "" && !digits.MatchString(text) {
			r.drop(name, "write a whole number")
		} else if rate := r.number(name, 0); rate > 0 {
			e.Limits = append(e.Limits, ir.Limit{Requests: uint32(rate), Period: period, Key: ir.LimitKey{Address: true}})
		}
	}
	if len(e.Limits) == 0 {
		return
	}
	exempt := "limit-allowlist"
	if r.annotation(exempt) == "" {
		exempt = "limit-whitelist"
	}
	ranges, multiplier := r.ranges(exempt), r.number("limit-burst-multiplier", 5)
	r.exemptsAddresses = len(ranges) > 0
	for i := range e.Limits {
		l := &e.Limits[i]
		l.Burst, l.Exempt = uint32(min(1+uint64(l.Requests)*uint64(multiplier), 1<<31)), ranges
	}
	r.access.limits = e
}

var realmFormat = lazyregexp.New(`^[ !#-\[\]-~]{1,256}$`) // printable, and nothing that ends a quotation

func (r *reader) readPasswords() {
	switch r.annotation("auth-type") {
	case "basic":
	case "":
		if r.annotation("auth-secret") != "" {
			r.notef(projector.Warning, "auth-secret", "as in ingress-nginx, the paths are NOT PROTECTED by it: add auth-type, or remove it")
		}
		return
	case "digest":
		r.fault("auth-type", "Envoy has no digest authentication", "use basic")
		return
	default:
		r.drop("auth-type", "write basic")
		return
	}
	key, known := map[string]string{"": "auth", "auth-file": "auth", "auth-map": ir.EveryKey}[r.annotation("auth-secret-type")]
	switch {
	case !known:
		r.drop("auth-secret-type", "write auth-file or auth-map")
	case r.annotation("auth-secret") == "":
		r.fault("auth-type", "it has no passwords", "name their Secret in auth-secret")
	default:
		// Only edges read the Secret, so they are the ones to say if it is missing or has other hashes.
		need, _ := r.secret("auth-secret", ir.UsePasswords, key)
		r.access.passwords = &ir.Enforcer{Credentials: &ir.Credentials{
			Secrets: []ir.SecretRef{need}, Realm: r.value("auth-realm", realmFormat, ""), Headers: []string{"authorization"},
		}}
	}
}

// checkSatisfy closes an Ingress that asks for any one of several protections.
func (r *reader) checkSatisfy() {
	a := &r.access
	set := []bool{len(a.allow)+len(a.deny) > 0, a.passwords != nil, r.auth != nil}
	if several := len(slices.DeleteFunc(set, func(is bool) bool { return !is })) > 1; r.annotation("satisfy") == "any" && several {
		r.fault("satisfy", "any is not supported", "remove it to ask for all protections, or let the service of auth-url admit the addresses")
	}
}

// Protects reports whether the Ingress has protections that keep clients from its paths.
func (s *Settings) Protects() bool {
	return s.JudgesAddresses() || s.access.limits != nil || s.access.passwords != nil || s.auth != nil
}

// JudgesAddresses reports whether the Ingress refuses or exempts clients by their address.
func (s *Settings) JudgesAddresses() bool {
	return len(s.access.allow)+len(s.access.deny) > 0 || s.access.limits != nil && s.exemptsAddresses
}
