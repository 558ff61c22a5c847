package installer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/kubernetes/scheme"
	"k8s.io/client-go/tools/remotecommand"
	"k8s.io/streaming/pkg/httpstream"
)

// askTimeout bounds a question to the hub. The command gives up earlier, unless its pod hangs.
const askTimeout = time.Minute

// exec runs chancery in a pod of the hub. That needs no route to the hub and no key, and the
// program there is of the hub's version.
func (c *cluster) exec(ctx context.Context, stdout io.Writer, args ...string) error {
	pods, err := c.pods(ctx, "hub")
	if err != nil {
		return err
	}
	i := slices.IndexFunc(pods, isReady)
	if i < 0 {
		return errors.New("no pod of the hub is ready" + c.trouble(ctx, "hub"))
	}
	return c.execIn(ctx, pods[i].Name, "hub", nil, stdout, args...)
}

// execIn runs chancery in a container. stdin may be nil.
func (c *cluster) execIn(ctx context.Context, pod, container string, stdin io.Reader, stdout io.Writer, args ...string) error {
	url := c.CoreV1().RESTClient().Post().Timeout(0).Namespace(c.namespace).Resource("pods").Name(pod).SubResource("exec").
		VersionedParams(&corev1.PodExecOptions{Container: container, Command: append([]string{"chancery"}, args...), Stdin: stdin != nil, Stdout: true, Stderr: true}, scheme.ParameterCodec).URL()
	websocket, err := remotecommand.NewWebSocketExecutor(c.config, http.MethodGet, url.String())
	if err != nil {
		return err
	}
	spdy, err := remotecommand.NewSPDYExecutor(c.config, http.MethodPost, url)
	if err != nil {
		return err
	}
	executor, err := remotecommand.NewFallbackExecutor(websocket, spdy, func(err error) bool {
		return httpstream.IsUpgradeFailure(err) || httpstream.IsHTTPSProxyError(err)
	})
	if err != nil {
		return err
	}
	var stderr bytes.Buffer
	err = executor.StreamWithContext(ctx, remotecommand.StreamOptions{Stdin: stdin, Stdout: stdout, Stderr: &stderr})
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil: // stderr may still be written
		err = context.Cause(ctx)
	case stderr.Len() > 0:
		err = fmt.Errorf("%w: %s", err, ending(stderr.String()))
	}
	return fmt.Errorf("chancery %s in %s: %w", args[0], pod, err)
}

// ask runs chancery in a pod of the hub and decodes its answer.
func ask[T any](ctx context.Context, hub *cluster, args ...string) (answer T, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, askTimeout, ErrTimeout)
	defer cancel()
	var out bytes.Buffer
	if err := hub.exec(ctx, &out, append(args, "--output=json")...); err != nil {
		return answer, err
	}
	if err := json.Unmarshal(out.Bytes(), &answer); err != nil {
		return answer, fmt.Errorf("the answer of chancery %s: %w", args[0], err)
	}
	return answer, nil
}

// status is what the installer reads of "chancery status".
type status struct {
	fleet            // the only one, if Fleets is empty
	Fleets           []fleet
	Clusters         []member
	Target           struct{ Revision uint64 } // of the only fleet
	Deciding         bool
	Decider          string
	Errors           int
	PendingDeletions []struct {
		Message string
		Lost    bool
	}
	Replicas []struct {
		Name, Note     string
		Heard, Joining bool
	}
	Edges []struct{ Name, State, Build string }
}

type fleet struct {
	Fleet, Sentence    string
	Clusters           []string
	InSync, Recovering bool
	Healthy            bool   // like InSync, but changes of teams may be on their way
	Revision           uint64 // that should be served
}

// member is a cluster as the hub knows it.
type member struct {
	Cluster, State, UID, Problem string
	Synced                       uint64
	Findings                     []struct{ Where, Message string }
}

func (m member) joined() bool { return m.State != "" && !strings.HasPrefix(m.State, "left") }
func (m member) served() bool { return m.State == "active" || m.State == "draining" }

// status asks the hub. It is an error if no replica decides: edges that are in sync then say nothing
// about what a new version compiles.
func (r *run) status(ctx context.Context) (status, error) {
	s, err := ask[status](ctx, r.hub, "status")
	if err == nil && !s.Deciding && s.Decider == "" {
		err = errors.New("no replica decides, so changes wait")
	}
	return s, err
}

// member returns the zero value for a cluster that the hub does not know.
func (s status) member(name string) member {
	for _, m := range s.Clusters {
		if m.Cluster == name {
			return m
		}
	}
	return member{}
}

// fleetOf returns the fleet of a cluster that the hub knows.
func (s status) fleetOf(name string) fleet {
	for _, f := range s.Fleets {
		if slices.Contains(f.Clusters, name) {
			return f
		}
	}
	return s.fleet
}

// serving returns an error unless a cluster has an edge, and the Envoys of its fleet keep up. It does not mind
// the rollouts of teams.
func (s status) serving(name string) error {
	switch own := s.fleetOf(name); {
	case !own.InSync && !own.Healthy:
		return errors.New(own.Sentence)
	case len(s.builds(name)) == 0:
		return fmt.Errorf("no edge of %s is connected", name)
	}
	return nil
}

// builds returns the build of each connected edge of a cluster, by the edge's name.
func (s status) builds(name string) map[string]string {
	out := map[string]string{}
	for _, e := range s.Edges {
		if strings.HasPrefix(e.Name, name+"/") && e.State != "Offline" {
			out[e.Name] = e.Build
		}
	}
	return out
}
