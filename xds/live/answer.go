package live

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chancery-dev/chancery/internal/safex509"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/write/ir"
)

// answerEndpoints computes the endpoints that are served for a need, and its problems. While the Service's endpoints are
// unknown, the last answer stays.
func (p *Data) answerEndpoints(need ir.EndpointSet, now time.Time) {
	p.stopRamp(need.Name)
	if len(need.Localities) > 0 {
		p.answerFleet(need, now)
		return
	}
	at := servicePlace(need)
	about := Ref{kindService, need.Namespace, need.Service}
	old, had := p.answers.Endpoints[need.Name]
	if p.foreign(at.cluster) {
		p.setProblems(endpointsProblem+need.Name, nil)
		p.setProblems(foreignProblem+string(at.cluster), []Problem{{
			Object: ledger.ObjectKey{Cluster: at.cluster, Kind: "Service", Name: "*"},
			Text:   "endpoints of this cluster are not read here; its routes return 503 on this edge", Remedy: "name the cluster with --cluster where it can be reached from here",
		}})
		if !had || len(old.Addresses) > 0 {
			p.setAddresses(need.Name, nil)
		}
		return
	}
	if _, ok := consulOf(need); ok {
		p.answerConsul(need, now)
		return
	}
	from, known := p.clusters[at.cluster].slicesOf(at)
	all := p.servicePool(need, need.Cluster, need.PortName)
	out, forbidden := p.subset(all, need, p.limit(need)), all.forbidden
	text, remedy := "", ""
	switch {
	case forbidden != "":
		text, remedy = forbidden, allowRemedy
	case len(out) > 0:
	case known == unread:
		text, remedy = "its endpoints have not been read yet; the last known ones are kept, if there are any", "wait for the cluster, or check it in chancery status"
		if p.clusters[at.cluster].hasUnreadableScope(kindSlice, at.namespace, "") {
			text = ""
		}
	case known == stale: // the cluster has a problem of its own, which says why
	case len(from) == 0 && p.clusters[at.cluster].lacks(about):
		text, remedy = "there is no such Service; it has no endpoints", "create the Service, or correct the name in what refers to it"
	case len(from) == 0:
		text, remedy = "it has neither EndpointSlice nor Endpoints; it has no endpoints", "check that the Service exists and that its selector matches a pod"
	default:
		if ports := portNames(from); len(ports) > 0 && !slices.Contains(ports, need.PortName) {
			text = fmt.Sprintf("its EndpointSlices have no TCP port named %q, only %q; it has no endpoints", need.PortName, ports)
			remedy = "use the name of the Service's port there"
		}
	}
	var problems []Problem
	if text != "" {
		problems = []Problem{{Object: about.key(at.cluster), Need: need.Name, Text: text, Remedy: remedy}}
	}
	p.setProblems(endpointsProblem+need.Name, problems)
	if len(out) == 0 && known != upToDate {
		if !had {
			slow := known == unread && !p.clusters[at.cluster].hasUnreadableScope(kindSlice, at.namespace, "")
			p.markUnanswered(projector.EndpointNeeds, need.Name, slow, now)
		}
		return // unknown is not empty: what there was is kept
	}
	if !had || !slices.Equal(old.Addresses, out) {
		p.setAddresses(need.Name, out)
	}
}

// answerSecret decides which content is served for a needed secret: the one that is now in the cluster, or the one that was
// served before.
func (p *Data) answerSecret(need ir.SecretRef, now time.Time) {
	if need.Use.ForEnforcer() {
		p.answerKeys(need, now)
		return
	}
	at := secretPlaces(need)[0]
	about := Ref{kindSecret, need.Namespace, need.Secret}
	var problems []Problem
	problem := func(remedy, format string, args ...any) {
		problems = append(problems, Problem{
			Object: about.key(at.cluster), Need: need.Name, Text: fmt.Sprintf(format, args...), Remedy: remedy,
		})
	}
	defer func() { p.setProblems(secretProblem+need.Name, problems) }()
	current := p.served[need.Name]
	kept := "nothing is served in its place"
	if current != nil {
		kept = fmt.Sprintf("the previous one is being served (valid until %s)", formatTime(current.answer.NotAfter))
		current.next = time.Time{}
	}
	c := p.clusters[at.cluster]
	candidate, where, err := c.candidate(need)
	if err == nil {
		p.choose(need, current, candidate, now, problem)
		return
	}
	known := c.certaintyOf(where.Kind, where.Namespace, where.Name)
	if where.Namespace == ir.FilesNamespace { // a complete list of the cluster says nothing about files
		known = c.known(Scope(where))
	}
	absent := errors.Is(err, errAbsent)
	if absent && current != nil && known == upToDate {
		p.answerDeleted(need, current, where, now, problem)
		return
	}
	about = where
	switch {
	case absent && known == unread && !c.hasUnreadableScope(where.Kind, where.Namespace, where.Name):
		problem("wait for the cluster, or check it in chancery status", "the Secret has not been read yet; %s", kept)
	case absent && known != upToDate:
		problem("check the cluster in chancery status", "the Secret is not in the readable part of its cluster; %s", kept)
	case absent:
		problem("create the Secret, or correct the name in what refers to it", "there is no such Secret; %s", kept)
	case errors.Is(err, errGrown):
		problem("wait for the revision with its new size, or check the hub in chancery status", "%v; %s", err, kept)
	default:
		problem("correct the Secret's data", "%v; %s", err, kept)
		problems[0].Unusable = true
	}
	if current != nil {
		current.next = earliestAfter(now, current.answer.NotAfter)
		return
	}
	slow := absent && known == unread && !p.foreign(at.cluster) && !c.hasUnreadableScope(where.Kind, where.Namespace, where.Name)
	p.markUnanswered(projector.SecretNeeds, need.Name, slow, now)
}

// problemFunc reports a problem with the Secret that is being answered.
type problemFunc func(remedy, format string, args ...any)

// answerDeleted keeps serving the last content of a deleted Secret until it expires, and then removes it. In both cases it
// reports a problem.
func (p *Data) answerDeleted(need ir.SecretRef, current *servedSecret, where Ref, now time.Time, problem problemFunc) {
	until := current.answer.NotAfter
	which := strings.TrimSpace(where.Namespace + "/" + where.Name)
	switch {
	case until.IsZero():
		problem("restore the Secret, or remove what refers to it", "Secret %s was deleted; its last content is still served", which)
		return
	case now.Before(until):
		current.next = until
		problem("restore the Secret, or remove what refers to it", "Secret %s was deleted; its last content is served until it expires, %s", which, until.UTC().Format(time.RFC3339))
		return
	}
	problem("create the Secret, or remove what refers to it", "Secret %s was deleted, and its last content expired %s; nothing is served in its place", which, until.UTC().Format(time.RFC3339))
	delete(p.served, need.Name)
	p.setSecret(need.Name, nil)
}

// choose serves the candidate secret, unless the current certificate is good and the candidate lacks a hostname, is not
// valid yet or expires earlier. It reports such faults as problems.
func (p *Data) choose(need ir.SecretRef, current *servedSecret, candidate Secret, now time.Time, problem problemFunc) {
	const renew = "issue a certificate that is valid for longer"
	var missing string
	if need.Use == ir.UseCertificate {
		missing = uncovered(candidate.SANs, need.Hosts)
	}
	if current != nil && current.answer.Version != candidate.Version && need.Use == ir.UseCertificate {
		old := current.answer
		oldGood := !p.refused[need.Name] && now.Before(old.NotAfter) && uncovered(old.SANs, need.Hosts) == ""
		switch {
		case !oldGood:
		case missing != "":
			current.next = old.NotAfter
			problem("issue a certificate with that name", "the new certificate is not for %s, only for %s; the previous one is being served (valid until %s)",
				missing, strings.Join(candidate.SANs, ", "), formatTime(old.NotAfter))
			return
		case now.Before(candidate.NotBefore):
			current.next = earlier(candidate.NotBefore, old.NotAfter)
			problem("no action is needed if the time is intended", "the new certificate is not valid before %s; the previous one is being served (valid until %s)",
				formatTime(candidate.NotBefore), formatTime(old.NotAfter))
			return
		case candidate.NotAfter.Before(old.NotAfter):
			current.next = old.NotAfter
			problem(renew, "the new certificate expires %s, before the previous one; the previous one is being served until it expires, %s",
				formatTime(candidate.NotAfter), formatTime(old.NotAfter))
			return
		}
	}
	h := &servedSecret{answer: candidate, next: earliestAfter(now, candidate.NotBefore, renewalDue(candidate), candidate.NotAfter)}
	p.served[need.Name] = h
	// Envoy may refuse one encoding of a key and accept another.
	if current == nil || current.answer.Version != candidate.Version || !bytes.Equal(current.answer.Reveal().Key, candidate.Reveal().Key) {
		p.setSecret(need.Name, &candidate)
	}
	switch {
	case !now.Before(candidate.NotAfter):
		problem(renew, "the certificate expired %s; it is served because there is no better one", formatTime(candidate.NotAfter))
	case now.Before(candidate.NotBefore):
		problem("check the clocks", "the certificate is not valid before %s; it is served because there is no better one", formatTime(candidate.NotBefore))
	case !now.Before(renewalDue(candidate)):
		problem(renew, "the certificate expires %s, and was not renewed", formatTime(candidate.NotAfter))
	}
	if missing != "" {
		names := "only for " + strings.Join(candidate.SANs, ", ")
		if len(candidate.SANs) == 0 {
			names = "nor for any other name"
		}
		problem("issue a certificate with that name", "the certificate is not for %s, %s; it is served because there is no better one", missing, names)
	}
}

var (
	errAbsent = errors.New("there is no such Secret")
	errGrown  = errors.New("it has grown beyond the size that its users were charged for")
)

// candidate parses the certificate or trust anchors for a need from the cluster's Secrets. With an error, the Ref names the
// Secret at fault.
func (c *cluster) candidate(need ir.SecretRef) (Secret, Ref, error) {
	r := Ref{kindSecret, need.Namespace, need.Secret}
	data, err := c.secretData(r)
	if err != nil {
		return Secret{}, r, err
	}
	if need.Use == ir.UseCertificate {
		s, err := readCertificate(need.Name, data)
		return s, r, err
	}
	left := need.SizeClass
	fits := func(from Ref, data map[string][]byte) error {
		if from.Namespace == ir.FilesNamespace { // the hub does not know them
			return nil
		}
		if left -= safex509.SizeClass(data); left < 0 {
			return errGrown
		}
		return nil
	}
	if err := fits(r, data); err != nil {
		return Secret{}, r, err
	}
	s, err := readCA(need.Name, selectKeys(need, data))
	if err != nil || need.CRL == "" {
		return s, r, err
	}
	r = Ref{kindSecret, crlPlace(need).namespace, need.CRL}
	if data, err = c.secretData(r); err != nil {
		return s, r, err
	}
	if err := fits(r, data); err != nil {
		return s, r, err
	}
	err = s.addCRL(data)
	return s, r, err
}

// secretData returns the data of a Secret. The error is errAbsent if the Secret is not known.
func (c *cluster) secretData(r Ref) (map[string][]byte, error) {
	if c == nil {
		return nil, errAbsent
	}
	e := c.objects[r]
	switch {
	case e == nil:
		return nil, errAbsent
	case c.broken[r]:
		return nil, errors.New("it cannot be read")
	}
	return e.data, nil
}

func formatTime(t time.Time) string { return t.UTC().Format("2006-01-02 15:04 MST") }

// renewalDue returns when a certificate should have been renewed: a tenth of its lifetime before it expires, but at most
// two weeks.
func renewalDue(s Secret) time.Time {
	return s.NotAfter.Add(-min(s.NotAfter.Sub(s.NotBefore)/10, 14*24*time.Hour))
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

// earliestAfter returns the earliest of the times that are after now, or zero if there is none.
func earliestAfter(now time.Time, times ...time.Time) time.Time {
	var out time.Time
	for _, t := range times {
		if t.After(now) && (out.IsZero() || t.Before(out)) {
			out = t
		}
	}
	return out
}
