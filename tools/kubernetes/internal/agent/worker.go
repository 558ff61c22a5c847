package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/chancery-dev/chancery/tools/kubernetes/internal/netlab"
)

// podWorker runs one pod from binding to removal.
type podWorker struct {
	agent    *Agent
	pod      *corev1.Pod
	serial   int
	dir      string
	ip       string
	net      *netlab.PodNet
	started  metav1.Time
	stopOnce sync.Once
	stopping chan struct{}

	wake chan struct{}

	mu      sync.Mutex
	state   map[string]*containerState // by container name
	phase   corev1.PodPhase
	message string
}

type containerState struct {
	status   corev1.ContainerStatus
	probedOK bool
}

func newPodWorker(a *Agent, pod *corev1.Pod, serial int) *podWorker {
	return &podWorker{
		agent: a, pod: pod, serial: serial, dir: a.podDir(pod.UID), started: metav1.Now(),
		stopping: make(chan struct{}), wake: make(chan struct{}, 1),
		state: map[string]*containerState{}, phase: corev1.PodPending,
	}
}

func (w *podWorker) name() string { return w.pod.Namespace + "/" + w.pod.Name }

// stop may be called many times.
func (w *podWorker) stop() { w.stopOnce.Do(func() { close(w.stopping) }) }

func (w *podWorker) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-w.stopping:
			cancel()
		case <-ctx.Done():
		}
	}()
	go w.statusLoop(ctx)
	w.ip = w.agent.cfg.Plan.Node()
	if !w.pod.Spec.HostNetwork {
		w.ip = w.agent.cfg.Plan.Pod(w.serial)
		var err error
		if w.net, err = netlab.NewPod(w.agent.cfg.Plan, w.ip, w.serial); err != nil {
			w.agent.cfg.Log.Error("pod network", "pod", w.name(), "err", err)
			w.finish(corev1.PodFailed, err.Error())
			return
		}
	}
	if err := w.retryVolumes(ctx); err == nil {
		w.runContainers(ctx)
	}
	select {
	case <-w.stopping:
		w.agent.remove(w.pod)
	default:
	}
	if w.net != nil {
		w.net.Close()
	}
	w.agent.cleanDir(w.pod.UID)
	// A pod that ended by itself may be deleted later: wait for that here, so
	// that no second worker starts it again.
	select {
	case <-w.stopping:
	default:
		select {
		case <-w.stopping:
			w.agent.remove(w.pod)
		case <-ctx.Done():
			select {
			case <-w.stopping:
				w.agent.remove(w.pod)
			default:
			}
		}
	}
}

// retryVolumes waits for the secrets and config maps that the pod mounts.
func (w *podWorker) retryVolumes(ctx context.Context) error {
	for {
		err := w.writeVolumes(ctx)
		if err == nil {
			go w.refreshVolumes(ctx)
			return nil
		}
		w.setStatus(corev1.PodPending, err.Error())
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(500 * time.Millisecond):
		}
	}
}

func (w *podWorker) refreshVolumes(ctx context.Context) {
	tick := time.NewTicker(10 * time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			if err := w.writeVolumes(ctx); err != nil && ctx.Err() == nil {
				w.agent.cfg.Log.Warn("refreshing volumes", "pod", w.name(), "err", err)
			}
		}
	}
}

func (w *podWorker) runContainers(ctx context.Context) {
	for i := range w.pod.Spec.InitContainers {
		c := &w.pod.Spec.InitContainers[i]
		if c.RestartPolicy != nil && *c.RestartPolicy == corev1.ContainerRestartPolicyAlways {
			go w.keepRunning(ctx, c)
			continue
		}
		for {
			code, err := w.runOnce(ctx, c)
			if ctx.Err() != nil {
				return
			}
			if err == nil && code == 0 {
				break
			}
			if w.pod.Spec.RestartPolicy == corev1.RestartPolicyNever {
				w.finish(corev1.PodFailed, "an init container failed")
				return
			}
			sleep(ctx, time.Second)
		}
	}
	if len(w.pod.Spec.InitContainers) > 0 {
		// An init container may have made a secret that is mounted.
		if err := w.writeVolumes(ctx); err != nil {
			w.agent.cfg.Log.Warn("volumes", "pod", w.name(), "err", err)
		}
	}
	var wg sync.WaitGroup
	codes := make([]int, len(w.pod.Spec.Containers))
	for i := range w.pod.Spec.Containers {
		c := &w.pod.Spec.Containers[i]
		wg.Go(func() { codes[i] = w.keepRunning(ctx, c) })
	}
	wg.Wait()
	if ctx.Err() != nil {
		return
	}
	if slices.ContainsFunc(codes, func(c int) bool { return c != 0 }) {
		w.finish(corev1.PodFailed, "a container failed")
		return
	}
	w.finish(corev1.PodSucceeded, "")
}

// keepRunning follows the restart policy; it gives the last exit code.
func (w *podWorker) keepRunning(ctx context.Context, c *corev1.Container) int {
	delay := 500 * time.Millisecond
	for {
		begin := time.Now()
		code, err := w.runOnce(ctx, c)
		if ctx.Err() != nil {
			return code
		}
		if err != nil {
			w.agent.cfg.Log.Warn("container", "pod", w.name(), "container", c.Name, "err", err)
		}
		switch w.pod.Spec.RestartPolicy {
		case corev1.RestartPolicyNever:
			return code
		case corev1.RestartPolicyOnFailure:
			if err == nil && code == 0 {
				return 0
			}
		}
		if time.Since(begin) > time.Minute {
			delay = 500 * time.Millisecond
		}
		sleep(ctx, delay)
		delay = min(2*delay, 20*time.Second)
	}
}

// runOnce starts a container and waits for its end.
func (w *podWorker) runOnce(ctx context.Context, c *corev1.Container) (int, error) {
	spec, err := w.containerSpec(ctx, c)
	if err != nil {
		w.update(c, func(s *containerState) {
			s.status.State = corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{
				Reason: "CreateContainerError", Message: err.Error(),
			}}
		})
		w.setStatus(corev1.PodPending, err.Error())
		return -1, err
	}
	logFile, err := openLog(filepath.Join(w.dir, c.Name+".log"))
	if err != nil {
		return -1, err
	}
	defer logFile.Close()

	cmd, err := w.command(spec)
	if err != nil {
		return -1, err
	}
	cmd.Stdout, cmd.Stderr = logFile, logFile
	if err := startLasting(cmd); err != nil {
		return -1, err
	}
	done := make(chan error, 1)
	pidFile := filepath.Join(w.dir, c.Name+".pid")
	go func() {
		err := cmd.Wait()
		_ = os.Remove(pidFile)
		done <- err
	}()
	// Whoever wants to break the container finds its process group here.
	if err := replaceFile(pidFile, []byte(strconv.Itoa(cmd.Process.Pid)), 0o644); err != nil {
		w.agent.cfg.Log.Warn("container", "pod", w.name(), "container", c.Name, "err", err)
	}

	probeCtx, stopProbe := context.WithCancel(ctx)
	defer stopProbe()
	w.update(c, func(s *containerState) {
		s.status.State = corev1.ContainerState{Running: &corev1.ContainerStateRunning{StartedAt: metav1.Now()}}
		yes := true
		s.status.Started = &yes
		s.probedOK = c.ReadinessProbe == nil
	})
	w.setStatus(corev1.PodRunning, "")
	if c.ReadinessProbe != nil {
		go w.probe(probeCtx, c)
	}

	select {
	case err = <-done:
	case <-ctx.Done():
		err = w.terminate(c, cmd.Process.Pid, done)
	}
	code := 0
	if cmd.ProcessState != nil {
		code = cmd.ProcessState.ExitCode()
	}
	stopProbe()
	w.update(c, func(s *containerState) {
		s.status.LastTerminationState = corev1.ContainerState{Terminated: &corev1.ContainerStateTerminated{
			ExitCode: int32(code), FinishedAt: metav1.Now(), Reason: "Exited",
		}}
		s.status.State = corev1.ContainerState{Terminated: s.status.LastTerminationState.Terminated}
		s.status.RestartCount++
		s.probedOK = false
	})
	if ctx.Err() == nil {
		w.setStatus(corev1.PodRunning, "")
	}
	if code != 0 {
		return code, fmt.Errorf("exit: %w", err)
	}
	return 0, nil
}

// command returns the process that becomes a container of the pod.
func (w *podWorker) command(spec *ContainerSpec) (*exec.Cmd, error) {
	raw, err := json.Marshal(spec)
	if err != nil {
		return nil, err
	}
	cmd := exec.Command("/proc/self/exe", "_container")
	cmd.Env = []string{"TESTBED_CONTAINER=" + string(raw)}
	cmd.WaitDelay = time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Setpgid: true, Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWUTS,
	}
	if w.net != nil {
		cmd.ExtraFiles = []*os.File{w.net.NS}
		cmd.Env = append(cmd.Env, "TESTBED_POD_NETNS=3")
	}
	return cmd, nil
}

// terminate ends the process group that belongs to one container, after its preStop hook.
func (w *podWorker) terminate(c *corev1.Container, pid int, done <-chan error) error {
	grace := w.agent.cfg.Grace
	if s := w.pod.Spec.TerminationGracePeriodSeconds; s != nil {
		grace = min(grace, time.Duration(*s)*time.Second)
	}
	if c.Lifecycle != nil && c.Lifecycle.PreStop != nil {
		begin := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), grace)
		defer cancel()
		hook := make(chan struct{})
		go func() {
			defer close(hook)
			switch stop := c.Lifecycle.PreStop; {
			case stop.Sleep != nil:
				sleep(ctx, time.Duration(stop.Sleep.Seconds)*time.Second)
			case stop.HTTPGet != nil:
				if !w.httpGet(ctx, c, stop.HTTPGet) {
					w.agent.cfg.Log.Warn("preStop hook failed", "pod", w.name(), "container", c.Name)
				}
			}
		}()
		select {
		case err := <-done:
			return err
		case <-hook:
		}
		grace -= time.Since(begin)
	}
	_ = syscall.Kill(-pid, syscall.SIGTERM)
	select {
	case err := <-done:
		return err
	case <-time.After(grace):
	}
	_ = syscall.Kill(-pid, syscall.SIGKILL)
	return <-done
}

func (w *podWorker) update(c *corev1.Container, change func(*containerState)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.state[c.Name]
	if s == nil {
		s = &containerState{status: corev1.ContainerStatus{
			Name: c.Name, Image: c.Image, ImageID: "local", ContainerID: "process://" + string(w.pod.UID) + "/" + c.Name,
		}}
		w.state[c.Name] = s
	}
	change(s)
}

// setStatus notes what the pod's status shall say; statusLoop writes it.
func (w *podWorker) setStatus(phase corev1.PodPhase, message string) {
	w.mu.Lock()
	w.phase, w.message = phase, message
	w.mu.Unlock()
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// finish writes a last status, also when the pod is being stopped.
func (w *podWorker) finish(phase corev1.PodPhase, message string) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	w.setStatus(phase, message)
	for !w.writeStatus(ctx) && ctx.Err() == nil {
		sleep(ctx, 300*time.Millisecond)
	}
}

// statusLoop writes the status one update at a time, and again until it is
// written: the API server may be away for a while.
func (w *podWorker) statusLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		}
		for !w.writeStatus(ctx) && ctx.Err() == nil {
			sleep(ctx, 300*time.Millisecond)
		}
	}
}

// writeStatus says whether there is nothing more to write.
func (w *podWorker) writeStatus(ctx context.Context) bool {
	pods := w.agent.cfg.Client.CoreV1().Pods(w.pod.Namespace)
	live, err := pods.Get(ctx, w.pod.Name, metav1.GetOptions{})
	if apierrors.IsNotFound(err) || (err == nil && live.UID != w.pod.UID) {
		return true
	}
	if err != nil {
		return false
	}
	w.fillStatus(live)
	_, err = pods.UpdateStatus(ctx, live, metav1.UpdateOptions{})
	if err == nil || apierrors.IsNotFound(err) {
		return true
	}
	if !apierrors.IsConflict(err) && ctx.Err() == nil {
		w.agent.cfg.Log.Warn("pod status", "pod", w.name(), "err", err)
	}
	return false
}

func (w *podWorker) fillStatus(live *corev1.Pod) {
	w.mu.Lock()
	defer w.mu.Unlock()
	phase, message := w.phase, w.message
	status := func(list []corev1.Container) (out []corev1.ContainerStatus, ready bool) {
		ready = true
		for _, c := range list {
			s := w.state[c.Name]
			if s == nil {
				out = append(out, corev1.ContainerStatus{
					Name: c.Name, Image: c.Image,
					State: corev1.ContainerState{Waiting: &corev1.ContainerStateWaiting{Reason: "PodInitializing"}},
				})
				ready = false
				continue
			}
			st := s.status
			st.Ready = st.State.Running != nil && s.probedOK
			ready = ready && st.Ready
			out = append(out, st)
		}
		return out, ready
	}
	containers, ready := status(live.Spec.Containers)
	inits, _ := status(live.Spec.InitContainers)
	for i := range inits {
		inits[i].Ready = inits[i].State.Terminated != nil && inits[i].State.Terminated.ExitCode == 0
	}
	ready = ready && phase == corev1.PodRunning
	now := metav1.Now()
	yes := func(b bool) corev1.ConditionStatus {
		if b {
			return corev1.ConditionTrue
		}
		return corev1.ConditionFalse
	}
	want := map[corev1.PodConditionType]corev1.ConditionStatus{
		corev1.PodScheduled: corev1.ConditionTrue, corev1.PodInitialized: yes(phase != corev1.PodPending),
		corev1.ContainersReady: yes(ready), corev1.PodReady: yes(ready),
	}
	conditions := live.Status.Conditions
	for _, kind := range slices.Sorted(maps.Keys(want)) {
		i := slices.IndexFunc(conditions, func(c corev1.PodCondition) bool { return c.Type == kind })
		if i < 0 {
			conditions = append(conditions, corev1.PodCondition{Type: kind, LastTransitionTime: now, Status: want[kind]})
		} else if conditions[i].Status != want[kind] {
			conditions[i].Status, conditions[i].LastTransitionTime = want[kind], now
		}
	}
	live.Status.Phase = phase
	live.Status.Message = message
	live.Status.Conditions = conditions
	live.Status.ContainerStatuses = containers
	live.Status.InitContainerStatuses = inits
	live.Status.HostIP = w.agent.cfg.Plan.Node()
	live.Status.HostIPs = []corev1.HostIP{{IP: w.agent.cfg.Plan.Node()}}
	live.Status.PodIP = w.ip
	live.Status.PodIPs = []corev1.PodIP{{IP: w.ip}}
	live.Status.StartTime = &w.started
	if live.Status.ObservedGeneration < live.Generation {
		live.Status.ObservedGeneration = live.Generation
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
