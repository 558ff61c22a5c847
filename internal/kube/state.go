package kube

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	utilnet "k8s.io/apimachinery/pkg/util/net"
)

// Health says how reliable the known state of a resource is.
type Health int

// The states of health. In all states except Synced, the objects reported before are kept, but may
// be outdated.
const (
	// Syncing: nothing has been reported yet, and nothing is wrong.
	Syncing Health = iota
	// Synced: a complete list was reported, and changes follow.
	Synced
	// Stale: the API server is unreachable or silent, or its answers are invalid.
	Stale
	// Refused: the API server refuses access.
	Refused
	// Gone: the API server does not serve the resource.
	Gone
)

func (h Health) String() string {
	return [...]string{"syncing", "synced", "stale", "refused", "gone"}[h]
}

// State is the state of following a resource.
type State struct {
	Health Health
	// Since is the time since which the resource is Synced. In other states it is the time at which
	// the API server last answered, or zero if it never did.
	Since time.Time
	// Problem says what is wrong and what to do. The text stays the same for as long as the problem
	// lasts. It is "" for Syncing and Synced.
	Problem string
	// Missing is the missing permission, if RBAC refused access.
	Missing *Rule
}

// Rule is an RBAC permission to read.
type Rule struct {
	User      string // as named by the server; "" if it did not
	Group     string // "" for the core group
	Resource  string
	Namespace string // "" means all
	Name      string // "" means all
}

// String returns the rule in the form for a ClusterRole or Role.
func (r Rule) String() string {
	s := fmt.Sprintf(`apiGroups: [%q], resources: [%q]`, r.Group, r.Resource)
	if r.Name != "" {
		s += fmt.Sprintf(`, resourceNames: [%q]`, r.Name)
	}
	return s + `, verbs: ["get", "list", "watch"]`
}

// Command returns kubectl commands that grant the rule.
func (r Rule) Command() string {
	role, scope, name := "clusterrole", "", "chancery-read-"+r.Resource
	if r.Namespace != "" {
		role, scope = "role", " --namespace="+r.Namespace
	}
	subject := "--user=" + r.User
	if account, ok := strings.CutPrefix(r.User, "system:serviceaccount:"); ok {
		subject = "--serviceaccount=" + account
	}
	create := fmt.Sprintf("kubectl create %s %s%s --verb=get,list,watch --resource=%s", role, name, scope, qualified(r.Group, r.Resource))
	if r.Name != "" {
		create += " --resource-name=" + r.Name
	}
	return fmt.Sprintf("%s && kubectl create %sbinding %s%s --%s=%s %s", create, role, name, scope, role, name, subject)
}

// What ends a watch or a list.
var (
	// errAgain: nothing is wrong, but a complete list is due.
	errAgain = errors.New("a list is due")
	// errGarbage: the answer makes no sense.
	errGarbage = errors.New("the API server's response is invalid")
	// errSilent: nothing was heard in time.
	errSilent = errors.New("the API server is silent")
	// errBack: the resource version went back.
	errBack = errors.New("the API server's state went back")
	// errNoStream: the initial objects cannot be had as a stream.
	errNoStream = errors.New("no stream of the initial objects")
)

// stateOf says what an error means for a query.
func stateOf(err error, q Query) State {
	name := qualified(q.Resource.Group, q.Resource.Resource)
	switch {
	case apierrors.IsForbidden(err):
		r := ruleOf(err, q)
		who := "this client"
		if r.User != "" {
			who = r.User
		}
		return State{Health: Refused, Missing: &r, Problem: fmt.Sprintf("%s may not read %s: the RBAC rule {%s} is missing; %s", who, describe(q), r, r.Command())}
	case apierrors.IsUnauthorized(err):
		return State{Health: Refused, Problem: "the API server does not accept the credentials (401); renew them, or name another context"}
	case apierrors.IsNotFound(err):
		return State{Health: Gone, Problem: fmt.Sprintf("the API server does not serve %s in version %s; install it, or check kubectl api-resources", name, q.Resource.Version)}
	case errors.Is(err, errSilent), errors.Is(err, errGarbage), errors.Is(err, errBack):
		return State{Health: Stale, Problem: err.Error() + "; what was there stays as it was. Check the API server and any proxy in front of it"}
	}
	if s := apierrors.APIStatus(nil); errors.As(err, &s) && s.Status().Code != 0 {
		st := s.Status()
		return State{Health: Stale, Problem: fmt.Sprintf("the API server answers %d %s; what was there stays as it was", st.Code, http.StatusText(int(st.Code)))}
	}
	return State{Health: Stale, Problem: "the API server cannot be reached (" + reason(err) + "); what was there stays as it was"}
}

func describe(q Query) string {
	s := qualified(q.Resource.Group, q.Resource.Resource)
	switch {
	case q.Name != "" && q.Namespace != "":
		return s + " " + q.Namespace + "/" + q.Name
	case q.Name != "":
		return s + " " + q.Name
	case q.Namespace != "":
		return s + " in namespace " + q.Namespace
	}
	return s
}

var userInMessage = regexp.MustCompile(`User "([^"]*)" cannot`)

func ruleOf(err error, q Query) Rule {
	r := Rule{Group: q.Resource.Group, Resource: q.Resource.Resource, Namespace: q.Namespace, Name: q.Name}
	if m := userInMessage.FindStringSubmatch(err.Error()); m != nil {
		r.User = m[1]
	}
	return r
}

// reason returns why a server cannot be reached, without the parts that differ from one try to the next.
func reason(err error) string {
	if u := (*url.Error)(nil); errors.As(err, &u) {
		err = u.Err
	}
	if u := (*unanswered)(nil); errors.As(err, &u) {
		err = u.cause
	}
	if op := (*net.OpError)(nil); errors.As(err, &op) {
		if op.Op == "dial" && op.Addr != nil {
			return fmt.Sprintf("dial %s: %v", op.Addr, op.Err)
		}
		return fmt.Sprintf("%s: %v", op.Op, op.Err)
	}
	return oneLine(err.Error())
}

// unreachable reports whether an error says that there was no answer, or not all of one.
func unreachable(err error) bool {
	var u *url.Error
	var n net.Error
	return errors.As(err, &u) || errors.As(err, &n) || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || utilnet.IsConnectionReset(err) || utilnet.IsHTTP2ConnectionLost(err)
}

func oneLine(s string) string {
	s = strings.Join(strings.Fields(strings.ToValidUTF8(s, "")), " ")
	if len(s) > 300 {
		s = strings.ToValidUTF8(s[:300], "") + "…"
	}
	return s
}

// GVR returns a GroupVersionResource.
func GVR(group, version, resource string) schema.GroupVersionResource {
	return schema.GroupVersionResource{Group: group, Version: version, Resource: resource}
}
