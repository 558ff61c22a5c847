package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/chancery-dev/chancery/app/cli/show"
	"github.com/chancery-dev/chancery/app/standalone"
	"github.com/chancery-dev/chancery/federation/command"
	"github.com/chancery-dev/chancery/httpapi"
	"github.com/chancery-dev/chancery/projector"
	"github.com/chancery-dev/chancery/projector/message"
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
  chancery wait httproute cart -n shop  an object in its newest version
  chancery wait -f change.yaml         until the objects are recorded as these files have
                                       them, and served; Secrets only if something
                                       refers to them

If several clusters have an object of that name, any one is enough; use --cluster
to choose.

After a change, use -f: otherwise there is nothing to wait for until the change has
been noticed. Fields that an API server adds are ignored. To wait for the version that
it has: kubectl get httproute cart -o yaml | chancery wait -f -

Exit code 3: an object is rejected, ignored or inactive (no Host covers it, for example),
a route fails requests itself (its Service lacks the port), edges refuse a policy's
Secret, or a file cannot be read.
4: not within --timeout, here 10m by default; the message says what is missing. 5: a hold
or a pin serves another version; without objects, holds that people made do not count.
Other warnings of a named object are printed, and the exit code is 0.`,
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
			w := httpapi.Wait{Fleet: g.fleet, Cluster: g.cluster, Namespace: g.namespace, Promoted: state == "promoted"}
			if len(args) > 0 {
				w.Object, err = objectName(args)
				if err != nil {
					return err
				}
				if httpapi.IsKind(w.Object) {
					return httpapi.WhichOne(w.Object)
				}
			}
			batches, err := awaitedFiles(cmd, g, files)
			if err != nil {
				return err
			}
			return awaitRollout(cmd, g, w, batches)
		},
	}
	filesFlag(cmd.Flags(), &files)
	cmd.Flags().StringVar(&state, "for", "served", "served, or promoted: the version counts as good then, and ends holds")
	scopeFlags(cmd)
	return cmd
}

// awaitedFiles returns the objects of files, in batches that fit into a request. Without files there is one
// empty batch.
func awaitedFiles(cmd *cobra.Command, g globals, files []string) ([][]httpapi.PlanObject, error) {
	batches := [][]httpapi.PlanObject{nil}
	if len(files) == 0 {
		return batches, nil
	}
	in, err := standalone.Read(files, cmd.InOrStdin(), "local")
	switch {
	case err != nil:
		return nil, err
	case len(in.Findings) > 0:
		return nil, &exitError{code: exitFindings, err: fmt.Errorf("%s: %s", in.Findings[0].Where, in.Findings[0].Message)}
	}
	const overhead = 1024 // bytes for the key of an object
	size := 0
	for _, o := range in.Objects() {
		k := o.Key
		if k.Namespace == "default" && g.namespace != "" {
			k.Namespace = g.namespace // as kubectl apply does
		}
		if size > 0 && size+len(o.Raw)+overhead > httpapi.MaxWaitFiles {
			batches, size = append(batches, nil), 0
		}
		size += len(o.Raw) + overhead
		last := &batches[len(batches)-1]
		*last = append(*last, httpapi.PlanObject{Group: k.Group, Kind: k.Kind, Namespace: k.Namespace, Name: k.Name, Object: o.Raw})
	}
	return batches, nil
}

// awaitDecision waits until what a hold or a release changes is served. The decision is recorded whatever becomes
// of the wait.
func awaitDecision(cmd *cobra.Command, g globals, a command.Answer) error {
	w := httpapi.Wait{Fleet: cmp.Or(string(a.Fleet), g.fleet), Decision: uint64(a.Position)}
	return awaitRollout(cmd, g, w, [][]httpapi.PlanObject{nil})
}

// rolloutTimeout replaces the default of --timeout, which is meant for one response, because rings take minutes.
const rolloutTimeout = 10 * time.Minute

// timeoutGiven reports whether a flag or a setting has chosen --timeout.
func timeoutGiven(cmd *cobra.Command) bool {
	f := cmd.Flag("timeout")
	return f.Changed || !isDefault(f)
}

// awaitRollout is await with a time limit.
func awaitRollout(cmd *cobra.Command, g globals, w httpapi.Wait, batches [][]httpapi.PlanObject) error {
	if !timeoutGiven(cmd) {
		g.timeout = rolloutTimeout
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), g.timeout)
	defer cancel()
	return await(ctx, cmd, g, w, batches)
}

// await asks the server about each batch until the answer is final or ctx ends, and turns that into an exit code.
func await(ctx context.Context, cmd *cobra.Command, g globals, w httpapi.Wait, batches [][]httpapi.PlanObject) error {
	started, talk, recorded := time.Now(), cmd.ErrOrStderr(), ""
	if w.Decision > 0 {
		recorded = "recorded, but "
	}
	var a httpapi.Arrival
	for _, files := range batches {
		var err error
		if a, err = finalArrival(ctx, talk, g, w, files); err != nil {
			return err
		}
		text := cleanLines(g.show.Words(a.Text()))
		switch a.Delivery {
		case projector.DeliveryServed:
			for _, f := range a.Findings {
				g.say("%s %s %s: %s", f.Severity, f.Code, strings.TrimSpace(f.Object+" "+f.Path), f.Message)
			}
		case projector.DeliveryHeld:
			return &exitError{code: exitRefused, err: errors.New(recorded + text)}
		case projector.DeliveryRejected, projector.DeliveryInactive:
			return &exitError{code: exitFindings, err: errors.New(recorded + text)}
		case projector.DeliveryWaiting:
			if ctx.Err() == nil {
				fmt.Fprintln(talk, "no Envoy is connected: nothing to wait for")
				return nil
			}
			return cmp.Or(cmd.Context().Err(), error(&exitError{
				code: exitTimeout, err: fmt.Errorf("%snot served within the --timeout of %s: %s", recorded, g.timeout, text),
			}))
		}
	}
	revision := "" // several fleets have none in common
	if a.Revision > 0 {
		revision = fmt.Sprintf(" r%d,", a.Revision)
	}
	fmt.Fprintf(talk, "served by %d of %d Envoys,%s after %s\n", a.Served, a.Envoys, revision, time.Since(started).Round(time.Millisecond))
	if w.Promoted {
		fmt.Fprintln(talk, "promoted")
	}
	return nil
}

const (
	// longPoll is how long the server waits before it says what is missing.
	longPoll = 3 * time.Second
	// minPoll is the least time between two requests. A server that is starting or busy answers at once.
	minPoll = 100 * time.Millisecond
	// sayEvery is how often a long wait says what it waits for.
	sayEvery = 15 * time.Second
)

// finalArrival returns the server's final answer. The answer is "waiting" if ctx has ended, or if no Envoy
// could serve a decision.
func finalArrival(ctx context.Context, talk io.Writer, g globals, w httpapi.Wait, files []httpapi.PlanObject) (httpapi.Arrival, error) {
	last := httpapi.Arrival{Delivery: projector.DeliveryWaiting, Message: "the hub did not answer"}
	var client *httpapi.Client
	sayAt := time.Now().Add(longPoll)
	for ctx.Err() == nil {
		asked := time.Now()
		var a httpapi.Arrival
		var err error
		if client == nil {
			client, _, err = g.connect() // a client over the network needs no closing
		}
		if err == nil {
			a, err = client.Wait(ctx, w, files)
		}
		switch {
		case ctx.Err() != nil:
		case errors.As(err, new(*exitError)), errors.Is(err, httpapi.ErrInvalid), errors.Is(err, httpapi.ErrRefused):
			return a, err
		case err != nil: // the hub may be starting
			client, last = nil, httpapi.Arrival{Delivery: projector.DeliveryWaiting, Message: message.Of(err)}
		case a.Delivery != projector.DeliveryWaiting, w.Decision > 0 && a.Envoys == 0 && w.TimeoutMS > 0:
			return a, nil
		default:
			first := w.TimeoutMS == 0
			deadline, _ := ctx.Deadline()
			last, w.Position = a, a.Position
			w.TimeoutMS = max(min(longPoll, time.Until(deadline)/2).Milliseconds(), 1)
			if first {
				continue
			}
		}
		if ctx.Err() == nil && time.Now().After(sayAt) {
			fmt.Fprintln(talk, "waiting:", cleanLines(g.show.Words(last.Text())))
			sayAt = time.Now().Add(sayEvery)
		}
		select {
		case <-ctx.Done():
		case <-time.After(minPoll - time.Since(asked)):
		}
	}
	return last, nil
}

// cleanLines is show.Clean for a text with several lines.
func cleanLines(text string) string {
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = show.Clean(lines[i])
	}
	return strings.Join(lines, "\n")
}
