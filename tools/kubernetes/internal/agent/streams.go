package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/cri-streaming/pkg/streaming/portforward"
	"k8s.io/cri-streaming/pkg/streaming/remotecommand"
	utilexec "k8s.io/utils/exec"
)

const (
	streamIdle  = time.Hour
	streamSetup = 30 * time.Second
)

func serveExec(w http.ResponseWriter, r *http.Request, pod *podWorker) {
	options, err := remotecommand.NewOptions(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	remotecommand.ServeExec(w, r, pod, pod.name(), "", r.PathValue("container"), r.URL.Query()[corev1.ExecCommandParam],
		options, streamIdle, streamSetup, remotecommand.SupportedStreamingProtocols)
}

// ExecInContainer runs a command with the network, volumes and environment of a running container.
func (w *podWorker) ExecInContainer(ctx context.Context, _, _, container string, command []string,
	stdin io.Reader, stdout, stderr io.WriteCloser, _ bool, _ <-chan remotecommand.TerminalSize, _ time.Duration,
) error {
	i := slices.IndexFunc(w.pod.Spec.Containers, func(c corev1.Container) bool { return c.Name == container })
	w.mu.Lock()
	running := w.state[container] != nil && w.state[container].status.State.Running != nil
	w.mu.Unlock()
	if i < 0 || !running {
		return fmt.Errorf("container %s is not running", container)
	}
	c := w.pod.Spec.Containers[i]
	c.Command, c.Args = command, nil
	spec, err := w.containerSpec(ctx, &c)
	if err != nil {
		return err
	}
	cmd, err := w.command(spec)
	if err != nil {
		return err
	}
	// Never nil: the container takes over its output, which would be the host's /dev/null.
	cmd.Stdin, cmd.Stdout, cmd.Stderr = stdin, io.Discard, io.Discard
	if stdout != nil {
		cmd.Stdout = stdout
	}
	if stderr != nil {
		cmd.Stderr = stderr
	}
	if err := startLasting(cmd); err != nil {
		return err
	}
	err = cmd.Wait()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return utilexec.CodeExitError{Err: err, Code: exit.ExitCode()}
	}
	return err
}

func servePortForward(w http.ResponseWriter, r *http.Request, pod *podWorker) {
	options, err := portforward.NewV4Options(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	portforward.ServePortForward(w, r, pod, pod.name(), "", options, streamIdle, streamSetup, portforward.SupportedProtocols)
}

// PortForward connects a stream to a port of the pod's address.
func (w *podWorker) PortForward(ctx context.Context, _, _ string, port int32, stream io.ReadWriteCloser) error {
	defer stream.Close()
	node := net.Dialer{Timeout: streamSetup, LocalAddr: &net.TCPAddr{IP: net.ParseIP(w.agent.cfg.Plan.Node())}}
	conn, err := node.DialContext(ctx, "tcp", net.JoinHostPort(w.ip, strconv.Itoa(int(port))))
	if err != nil {
		return err
	}
	defer conn.Close()
	go func() {
		_, _ = io.Copy(conn, stream) // either end may be gone
		_ = conn.(*net.TCPConn).CloseWrite()
	}()
	_, _ = io.Copy(stream, conn)
	return nil
}
