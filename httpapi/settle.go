package httpapi

import (
	"fmt"
	"strings"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/internal/pki"
	"github.com/chancery-dev/chancery/ledger"
)

// vouchedFor reports whether the source of a name is a cluster's collector.
func vouchedFor(source string) bool { return strings.HasPrefix(source, "kubernetes:") }

// isPerson reports whether an actor is somebody who has signed in. A service account is not, since those who may edit its
// namespace can act as it. Nor is a program, such as Helm, that applied somebody's Hold.
func isPerson(a ledger.Actor) bool {
	signedIn := vouchedFor(a.Source) || a.Source == "oidc" || a.Source == "webhook" || pki.Role(a.Source).OfPerson()
	return signedIn && !strings.HasPrefix(a.Name, "system:serviceaccount:")
}

// maySettle refuses an approval or a rejection that the hub would allow only because it compares names and nothing else. f
// is the command's fleet.
func maySettle(f *federation.FleetState, who Caller, r command.Request) error {
	if who.May(rightOperate) {
		return nil
	}
	if r.Approve != nil {
		if p := f.Proposal(r.Approve.ID); p != nil && (!isPerson(p.By) || !isPerson(who.actor())) {
			return fmt.Errorf("it is not known that %s and %s are two people; ask an operator: %w", p.By.Name, who.Name, command.ErrForbidden)
		}
	}
	if r.Reject != nil {
		p := f.Proposal(r.Reject.ID)
		namesake := p != nil && p.By.Name == who.Name && p.By.Source != who.Source
		if namesake && (p.Declared == nil || !who.MayIn(rightHold, scopeOfKey(p.Declared.Object))) {
			return fmt.Errorf("%s was proposed by %s (%s), not by you; ask an operator: %w", p.ID, p.By.Name, p.By.Source, command.ErrForbidden)
		}
	}
	return nil
}

func scopeOfKey(k ledger.ObjectKey) federation.Scope {
	return federation.Scope{Cluster: k.Cluster, Namespace: k.Namespace}
}
