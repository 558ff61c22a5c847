package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/federation"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/httpapi/show"
	"github.com/chancery-dev/chancery/internal/standalone"
	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/kinds"
)

// waitCommand waits until something is served.
func waitCommand() *cobra.Command {
	var files []string
	var state string
	cmd := &cobra.Command{
		Use: "wait [KIND NAME | OBJECT] [-f FILE…]", Short: "Wait until a change is served",
		Long: `Wait until the Envoys are proved to serve what is recorded. This also waits for an
install that is still starting. It does not wait for an Envoy that is offline or behind
while others serve the change; chancery status --wait does.

  chancery wait                        everything that the clusters have
  chancery wait mapping cart -n shop   an object in its newest version
  chancery wait -f change.yaml         until the objects are recorded as these files have
                                       them, and served; Secrets only if something
                                       refers to them

If several clusters have an object of that name, any one is enough; use --cluster
to choose.

After a change, use -f: otherwise there is nothing to wait for until the change has
been noticed. Fields that an API server adds are ignored. To wait for the version that
it has: kubectl get mapping cart -o yaml | chancery wait -f -

Exit code 3: an object is rejected or ignored, or a file cannot be read. 4: not within --timeout,
or not until an operator acts; the message says what is missing. 5: a hold serves
another version; without objects, only the hold of a failed change counts.`,
		Args: cobra.MaximumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			g, err := globalsOf(cmd)
			if err != nil {
				return err
			}
			if g.offline {
				return usageError("--offline has nothing to wait for: no process serves the data directory")
			}
			if state != "served" && state != "promoted" {
				return usageError(fmt.Sprintf("--for %q: want served or promoted", state))
			}
			w := waiter{globals: g, promoted: state == "promoted"}
			if len(args) > 0 {
				name, err := objectName(args)
				switch {
				case err != nil:
					return err
				case httpapi.IsKind(name):
					return httpapi.WhichOne(name)
				}
				w.objects = []awaited{{name: name}}
			}
			if len(files) > 0 {
				in, err := standalone.Read(files, cmd.InOrStdin(), "local")
				switch {
				case err != nil:
					return err
				case len(in.Findings) > 0:
					return &exitError{code: exitFindings, err: fmt.Errorf("%s: %s", in.Findings[0].Where, in.Findings[0].Message)}
				}
				objects := in.Objects()
				secrets := slices.DeleteFunc(slices.Clone(objects), func(o *projector.Object) bool { return !isSecret(o) })
				// What refers to Secrets comes first: without it they are not recorded.
				for _, o := range append(slices.DeleteFunc(objects, isSecret), secrets...) {
					k := o.Key
					if k.Namespace == "default" && g.namespace != "" {
						k.Namespace = g.namespace // as kubectl apply does
					}
					_, name, _ := strings.Cut(k.String(), ":")
					w.objects = append(w.objects, awaited{name: name, want: o})
				}
			}
			return w.run(cmd)
		},
	}
	filesFlag(cmd.Flags(), &files)
	cmd.Flags().StringVar(&state, "for", "served", "served, or promoted: the revision counts as good then, and ends holds")
	scopeFlags(cmd)
	return cmd
}

// waiter waits until an install serves something.
type waiter struct {
	globals
	objects  []awaited // none: everything
	promoted bool

	client *httpapi.Client // nil before there is one
	// position is that of the newest event when everything to wait for was recorded, or 0. What
	// others change afterwards is not waited for.
	position uint64
}

// awaited is an object that is to be served.
type awaited struct {
	name string
	want *projector.Object // as it is to be, nil: as it is
	same map[string]bool   // whether a version is like that, by its digest
	// clusters are those that have the object as it is wanted, compiled.
	clusters  []string
	rolledOut bool // in all of them; see httpapi.Object
}

func (w *waiter) run(cmd *cobra.Command) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), w.timeout)
	defer cancel()
	started, missing := time.Now(), ""
	for {
		s, why, err := w.look(ctx)
		for i := 0; i < len(w.objects) && why == "" && err == nil; i++ {
			why, err = w.object(ctx, &w.objects[i]) // a gate may have held it meanwhile
		}
		var final *exitError
		switch {
		case ctx.Err() != nil:
		case errors.As(err, &final), errors.Is(err, httpapi.ErrInvalid), errors.Is(err, httpapi.ErrRefused):
			return err
		case err != nil: // it may be starting, or be started again
			w.client, missing = nil, err.Error()
		case why == "":
			sayServed(cmd, s, started)
			if w.promoted && s.Target != nil {
				fmt.Fprintf(cmd.ErrOrStderr(), "r%d is promoted\n", s.Target.Revision)
			}
			if len(w.objects) > 0 {
				return nil
			}
			return w.whole(ctx, s)
		default:
			missing = why
		}
		select {
		case <-time.After(servedPoll):
		case <-ctx.Done():
			if cmd.Context().Err() != nil {
				return cmd.Context().Err()
			}
			return &exitError{code: exitTimeout, err: fmt.Errorf("not served within %s: %s", w.timeout, missing)}
		}
	}
}

// whole returns an error if something that the clusters have is not served.
func (w *waiter) whole(ctx context.Context, s httpapi.Status) error {
	var wrong []string
	for _, c := range s.Clusters {
		if len(c.Findings) > 0 && (w.cluster == "" || w.cluster == c.Cluster) {
			wrong = append(wrong, fmt.Sprintf("cluster %s cannot be read completely: %s: %s", c.Cluster, c.Findings[0].Where, c.Findings[0].Message))
		}
	}
	for _, c := range s.Clusters {
		for _, namespace := range c.Throttled {
			if (w.cluster == "" || w.cluster == c.Cluster) && (w.namespace == "" || w.namespace == namespace) {
				wrong = append(wrong, fmt.Sprintf("namespace %q of cluster %s is over its share, so its changes wait", namespace, c.Cluster))
			}
		}
	}
	var rejected httpapi.List[httpapi.Object]
	if err := w.client.Get(ctx, "/v1/objects", query("fleet", w.fleet, "cluster", w.cluster, "namespace", w.namespace, "state", string(projector.Rejected)), &rejected); err != nil {
		return err
	}
	if n := len(rejected.Items); n > 0 {
		are := " is"
		if n > 1 {
			are = fmt.Sprintf(" and %d more are", n-1)
		}
		wrong = append(wrong, rejected.Items[0].Key+are+" rejected; chancery get findings says why")
	}
	if len(wrong) > 0 {
		return &exitError{code: exitFindings, err: errors.New(strings.Join(wrong, "\n"))}
	}
	var held httpapi.List[httpapi.Object]
	if err := w.client.Get(ctx, "/v1/objects", query("fleet", w.fleet, "cluster", w.cluster, "namespace", w.namespace, "state", string(projector.Held)), &held); err != nil {
		return err
	}
	for _, o := range held.Items {
		if o.Hold != nil && o.Hold.BySource == federation.HubActor.Source { // nobody asked for it
			return &exitError{code: exitRefused, err: fmt.Errorf("%s: its change failed, and is held; see chancery hold show %s", o.Key, show.Clean(o.Hold.ID))}
		}
	}
	return nil
}

// look says what is missing, "" for nothing.
func (w *waiter) look(ctx context.Context) (s httpapi.Status, missing string, err error) {
	if w.client == nil {
		if w.client, _, err = w.connect(); err != nil { // nothing to end where there is a network
			return s, "", err
		}
	}
	for i := range w.objects {
		if missing, err = w.object(ctx, &w.objects[i]); err != nil || missing != "" {
			return s, missing, err
		}
	}
	if s, err = w.client.Status(ctx, w.fleet); err != nil {
		return s, "", err
	}
	var fleets []httpapi.Status
	for _, f := range s.Fleets {
		if w.cluster != "" && !slices.Contains(f.Clusters, w.cluster) || len(w.objects) > 0 && !w.in(f.Clusters...) {
			continue
		}
		one, err := w.client.Status(ctx, f.Fleet)
		if err != nil {
			return s, "", err
		}
		if one, missing, err = w.served(one); missing != "" || err != nil {
			return one, missing, err
		}
		fleets = append(fleets, one)
	}
	if len(fleets) == 1 {
		return fleets[0], "", nil
	}
	if len(s.Fleets) > 0 {
		return s, "", nil
	}
	return w.served(s)
}

// in reports whether the clusters have one of the objects that are waited for.
func (w *waiter) in(clusters ...string) bool {
	return slices.ContainsFunc(w.objects, func(a awaited) bool {
		return len(a.clusters) == 0 || slices.ContainsFunc(a.clusters, func(c string) bool { return slices.Contains(clusters, c) })
	})
}

// served says what is missing until a fleet serves everything, "" for nothing.
func (w *waiter) served(s httpapi.Status) (_ httpapi.Status, missing string, err error) {
	for _, c := range s.Clusters {
		if (c.Synced == 0 || c.Syncing) && (w.cluster == "" || w.cluster == c.Cluster) && (len(w.objects) == 0 || w.in(c.Cluster)) {
			return s, "the objects of cluster " + c.Cluster + " are being read", nil
		}
		if !c.Silent.IsZero() && c.Standing == "active" && (w.cluster == "" || w.cluster == c.Cluster) && len(w.objects) == 0 {
			return s, "no collector of cluster " + c.Cluster + " is heard, so it may have changes that are not recorded", nil
		}
	}
	w.position = cmp.Or(w.position, s.Position)
	if len(s.Clusters) == 0 || s.Target == nil {
		return s, s.Sentence, nil
	}
	// A change may pass others that wait in a rollout.
	told := s.Target.CompiledPosition >= w.position || len(w.objects) > 0 && !slices.ContainsFunc(w.objects, func(a awaited) bool { return !a.rolledOut })
	switch {
	case !told && s.Rollout != nil:
		return s, fmt.Sprintf("rollout %d is in ring %s: %s", s.Rollout.ID, s.Rollout.Ring(), s.Rollout.Message), nil
	case !told && s.Compiled != s.Target.Fingerprint && (s.Deciding || s.Newest != s.Target.Revision):
		if why := waits(s); why != "" {
			return s, "", &exitError{code: exitTimeout, err: errors.New("not served: " + why)}
		}
		if r := s.Blocking; r != nil { // not final: the settings may just have been undone
			return s, fmt.Sprintf("changes wait after rollout %d: %s; %s", r.ID, r.Message, r.Next), nil
		}
		return s, "a newer revision is being made or validated; " + s.Sentence, nil
	case s.Served == 0 || s.Served+s.Behind < s.Envoys:
		return s, s.Sentence, nil
	case w.promoted && s.LastGood != s.Target.Revision && s.GoodPosition < w.position:
		return s, fmt.Sprintf("r%d is not promoted yet", s.Target.Revision), nil
	}
	for _, h := range s.Holds {
		if w.promoted && h.Trial > 0 {
			return s, "the hold " + h.ID + " is about to end", nil
		}
	}
	return s, "", nil
}

// object says why an object is not compiled as it is wanted, "" if it is.
func (w *waiter) object(ctx context.Context, a *awaited) (missing string, err error) {
	var found httpapi.List[httpapi.Object]
	if err := w.client.Get(ctx, "/v1/objects", query("fleet", w.fleet, "cluster", w.cluster, "namespace", w.namespace, "object", a.name), &found); err != nil {
		return "", err
	}
	if len(found.Items) == 0 {
		if a.want != nil && isSecret(a.want) {
			return w.secret(ctx, a.want.Key)
		}
		return httpapi.NoObject(a.name).Error(), nil
	}
	of := map[string]bool{}
	for _, o := range found.Items {
		if of[o.Cluster] {
			return "", ambiguous(a.name, found.Items)
		}
		of[o.Cluster] = true
	}
	// Another cluster may have an object of this name, too, and it may be wrong.
	a.clusters, a.rolledOut = nil, true
	var wrong error
	for _, o := range found.Items {
		why, err := w.version(ctx, a, o)
		var final *exitError
		switch {
		case errors.As(err, &final):
			wrong = cmp.Or(wrong, err)
		case err != nil:
			return "", err
		case why == "":
			a.clusters, a.rolledOut = append(a.clusters, o.Cluster), a.rolledOut && o.RolledOut
		default:
			missing = cmp.Or(missing, why)
		}
	}
	if len(a.clusters) > 0 {
		return "", nil
	}
	return missing, wrong
}

// version says why a cluster's version of an object is not compiled as it is wanted, "" if it is.
func (w *waiter) version(ctx context.Context, a *awaited, o httpapi.Object) (missing string, err error) {
	if _, compared := a.same[o.Digest]; a.want != nil && !compared {
		if o, err = objectOf(ctx, w.globals, w.client, o, ""); err != nil {
			return "", err
		}
		same, err := sameObject(a.want.Raw, o.Canonical)
		if err != nil {
			return "", err
		}
		if a.same == nil {
			a.same = map[string]bool{}
		}
		a.same[o.Digest] = same
	}
	switch {
	case o.State == "deleted":
		return o.Key + " was deleted", nil
	case a.want != nil && !a.same[o.Digest]:
		return o.Key + " is not recorded as the file has it", nil
	case slices.ContainsFunc(o.Findings, func(f httpapi.Finding) bool { return f.Code == string(projector.CodeQuarantine) }):
		return o.Key + " is in quarantine until it has been tried separately", nil
	case o.State == string(projector.Rejected):
		why := "chancery get findings says why"
		if i := slices.IndexFunc(o.Findings, func(f httpapi.Finding) bool { return f.Severity == string(projector.Error) }); i >= 0 {
			why = strings.TrimSpace(o.Findings[i].Code+" "+o.Findings[i].Path) + ": " + o.Findings[i].Message
		}
		return "", &exitError{code: exitFindings, err: fmt.Errorf("%s is rejected: %s", o.Key, why)}
	case o.Hold != nil && (o.State == string(projector.Held) || !o.Hold.Trial):
		return "", &exitError{code: exitRefused, err: fmt.Errorf("%s: a hold serves another version; see chancery hold show %s", o.Key, show.Clean(o.Hold.ID))}
	case o.State == string(projector.Ignored) && (a.want == nil || kinds.All.Of(a.want.Key).Routing):
		return "", &exitError{code: exitFindings, err: fmt.Errorf("%s is ignored: %s", o.Key, o.Why)}
	case o.State == "unknown":
		return o.Key + " is not compiled yet", nil
	}
	return "", nil
}

// secret says why a Secret that is not recorded is waited for, "" if it is not: a cluster's Secrets are recorded
// once something refers to them.
func (w *waiter) secret(ctx context.Context, k ledger.ObjectKey) (missing string, err error) {
	var l httpapi.List[httpapi.Finding]
	if err := w.client.Get(ctx, "/v1/findings", query("fleet", w.fleet, "cluster", w.cluster), &l); err != nil {
		return "", err
	}
	for _, f := range l.Items {
		if code := projector.Code(f.Code); (code == projector.CodeNoSecret || code == projector.CodeSecretGone) && strings.Contains(f.Message, "Secret "+k.Namespace+"/"+k.Name+" ") {
			return fmt.Sprintf("Secret %s/%s, which %s refers to, is not recorded", k.Namespace, k.Name, f.Object), nil
		}
	}
	return "", nil
}

func isSecret(o *projector.Object) bool { return o.Key.Group == "" && o.Key.Kind == "Secret" }

// sameObject reports whether a recorded object has every field that a file gives it, and no other but those that an API
// server added.
func sameObject(file, recorded json.RawMessage) (bool, error) {
	var want, have map[string]any
	if err := errors.Join(json.Unmarshal(file, &want), json.Unmarshal(recorded, &have)); err != nil {
		return false, err
	}
	created := [2]bool{} // by an API server
	for i, o := range []map[string]any{want, have} {
		delete(o, "facts") // of a Secret: each install digests them with a key of its own
		meta, _ := o["metadata"].(map[string]any)
		delete(meta, "namespace") // it was found there
		_, created[i] = meta["creationTimestamp"]
	}
	return has(have, want) && (created[0] != created[1] || has(want, have)), nil
}

// has reports whether a value has all of another: maps may have more.
func has(v, part any) bool {
	switch part := part.(type) {
	case map[string]any:
		m, ok := v.(map[string]any)
		for k := range part {
			ok = ok && has(m[k], part[k])
		}
		return ok
	case []any:
		l, ok := v.([]any)
		ok = ok && len(l) == len(part)
		for i := range part {
			ok = ok && has(l[i], part[i])
		}
		return ok
	}
	return v == part
}
