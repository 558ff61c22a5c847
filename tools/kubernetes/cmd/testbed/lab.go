package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
	"k8s.io/klog/v2"

	"github.com/chancery-dev/chancery/tools/kubernetes/internal/agent"
	"github.com/chancery-dev/chancery/tools/kubernetes/internal/cluster"
	"github.com/chancery-dev/chancery/tools/kubernetes/internal/netlab"
)

// settings travel from the outer process to the supervisor.
type settings struct {
	Dir        string
	Bin        string
	Images     string
	Clusters   int
	SharedEtcd bool
	Grace      time.Duration
	Apply      []string
	APIArgs    []string
	Command    []string
	UserNS     bool
}

const settingsEnv = "TESTBED_SETTINGS"

type list []string

func (l *list) String() string     { return strings.Join(*l, ",") }
func (l *list) Set(s string) error { *l = append(*l, s); return nil }

// outer starts the lab: a child in namespaces of its own, with which everything ends.
func outer(withCommand bool, args []string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	bin := filepath.Dir(self)
	var s settings
	fs := flag.NewFlagSet("testbed", flag.ExitOnError)
	fs.StringVar(&s.Dir, "dir", "state", "folder for state and logs; emptied first")
	fs.StringVar(&s.Bin, "bin", bin, "folder of the built binaries")
	fs.StringVar(&s.Images, "images", filepath.Join(bin, "images.yaml"), "which program stands for which image")
	fs.IntVar(&s.Clusters, "clusters", 1, "how many clusters")
	fs.BoolVar(&s.SharedEtcd, "shared-etcd", false, "one etcd for all clusters, told apart by prefix")
	fs.DurationVar(&s.Grace, "grace", 3*time.Second, "longest time a container gets to end")
	fs.Var((*list)(&s.Apply), "apply", "YAML file or folder to apply to every cluster (may be repeated)")
	fs.Var((*list)(&s.APIArgs), "apiserver-arg", "one more flag for the API servers (may be repeated)")
	_ = fs.Parse(args)
	s.Command = fs.Args()
	if withCommand != (len(s.Command) > 0) {
		return errors.New("\"run\" wants a command after --, \"up\" wants none")
	}
	for _, p := range []*string{&s.Dir, &s.Bin, &s.Images} {
		if *p, err = filepath.Abs(*p); err != nil {
			return err
		}
	}
	for i := range s.Apply {
		if s.Apply[i], err = filepath.Abs(s.Apply[i]); err != nil {
			return err
		}
	}
	if err := clear(s.Dir); err != nil {
		return err
	}
	s.UserNS = os.Geteuid() != 0
	raw, err := json.Marshal(s)
	if err != nil {
		return err
	}

	runtime.LockOSThread() // Pdeathsig follows the thread that starts the child
	cmd := exec.Command(self, "_init")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), settingsEnv+"="+string(raw))
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID | syscall.CLONE_NEWIPC,
		Pdeathsig:  syscall.SIGKILL,
	}
	if s.UserNS {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the lab: %w (it needs root, or a kernel that lets others make user namespaces)", err)
	}
	if err := os.WriteFile(filepath.Join(s.Dir, "pid"), []byte(strconv.Itoa(cmd.Process.Pid)), 0o644); err != nil {
		return err
	}
	sigs := make(chan os.Signal, 4)
	signal.Notify(sigs, syscall.SIGINT, syscall.SIGTERM)
	go func() {
		for sig := range sigs {
			_ = cmd.Process.Signal(sig)
		}
	}()
	err = cmd.Wait()
	for _, f := range []string{"ready", "pid"} {
		_ = os.Remove(filepath.Join(s.Dir, f))
	}
	return err
}

// clear empties a state folder, but only one that a testbed made.
func clear(dir string) error {
	mark := filepath.Join(dir, ".testbed")
	if entries, err := os.ReadDir(dir); err == nil && len(entries) > 0 {
		if _, err := os.Stat(mark); err != nil {
			return fmt.Errorf("%s is not empty and not a testbed's state folder", dir)
		}
		if raw, err := os.ReadFile(filepath.Join(dir, "pid")); err == nil {
			if pid, err := strconv.Atoi(string(raw)); err == nil && syscall.Kill(pid, 0) == nil && isLab(pid) {
				return fmt.Errorf("a lab is running in %s (process %d)", dir, pid)
			}
		}
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.WriteFile(mark, nil, 0o644)
}

func isLab(pid int) bool {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
	return err == nil && strings.Contains(string(raw), "_init")
}

// enter runs a command in the namespaces of a running lab.
func enter(args []string) error {
	fs := flag.NewFlagSet("exec", flag.ExitOnError)
	dir := fs.String("dir", "state", "state folder of the lab")
	n := fs.Int("cluster", 1, "cluster that KUBECONFIG shall name")
	wait := fs.Duration("wait", 2*time.Minute, "how long to wait for a lab that is starting")
	_ = fs.Parse(args)
	pid, err := findLab(*dir, *wait)
	if err != nil {
		return err
	}
	ns := []string{"-t", strconv.Itoa(pid), "-n", "-m", "-p", "-i", "--wd=" + cwd()}
	if os.Geteuid() != 0 {
		ns = append(ns, "-U", "--preserve-credentials")
	}
	cmd := exec.Command("nsenter", append(append(ns, "--"), fs.Args()...)...)
	abs, err := filepath.Abs(*dir)
	if err != nil {
		return err
	}
	cmd.Env = append(os.Environ(), labEnv(abs, *n)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	return cmd.Run()
}

// findLab gives the process of the lab in dir once its clusters are ready.
func findLab(dir string, wait time.Duration) (int, error) {
	deadline := time.Now().Add(wait)
	for {
		raw, err := os.ReadFile(filepath.Join(dir, "pid"))
		if err == nil {
			_, err = os.Stat(filepath.Join(dir, "ready"))
		}
		if err == nil {
			if pid, convErr := strconv.Atoi(string(raw)); convErr == nil && isLab(pid) {
				return pid, nil
			}
			err = errors.New("its process has ended")
		}
		if time.Now().After(deadline) {
			return 0, fmt.Errorf("no lab is ready in %s: %w", dir, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

func cwd() string {
	d, err := os.Getwd()
	if err != nil {
		return "/"
	}
	return d
}

func labEnv(dir string, n int) []string {
	kubeconfig := filepath.Join(dir, "kubeconfig")
	if n != 1 {
		kubeconfig = filepath.Join(dir, clusterName(n), "kubeconfig")
	}
	// kubectl names its cache after the server's address, which all labs share.
	return []string{"TESTBED_DIR=" + dir, "KUBECONFIG=" + kubeconfig, "KUBECACHEDIR=" + filepath.Join(dir, "kubectl-cache")}
}

func clusterName(n int) string { return fmt.Sprintf("c%d", n) }

// initProcess is process 1 of the lab: it starts the supervisor and buries orphans.
func initProcess() error {
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("private mounts: %w", err)
	}
	if err := unix.Mount("proc", "/proc", "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return fmt.Errorf("/proc: %w", err)
	}
	cmd := exec.Command("/proc/self/exe", "_supervise")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	sigs := make(chan os.Signal, 4)
	signal.Notify(sigs, syscall.SIGINT, syscall.SIGTERM)
	go func() {
		for sig := range sigs {
			_ = cmd.Process.Signal(sig)
		}
	}()
	for {
		var status unix.WaitStatus
		pid, err := unix.Wait4(-1, &status, 0, nil)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil {
			return err
		}
		if pid == cmd.Process.Pid {
			if status.Signaled() {
				os.Exit(128 + int(status.Signal()))
			}
			os.Exit(status.ExitStatus())
		}
	}
}

// supervise starts the clusters, then runs the command or waits.
func supervise() error {
	var s settings
	if err := json.Unmarshal([]byte(os.Getenv(settingsEnv)), &s); err != nil {
		return fmt.Errorf("settings: %w", err)
	}
	_ = os.Unsetenv(settingsEnv)
	logFile, err := os.Create(filepath.Join(s.Dir, "testbed.log"))
	if err != nil {
		return err
	}
	defer logFile.Close()
	log := slog.New(slog.NewTextHandler(logFile, nil))
	klog.SetSlogLogger(log) // what client-go has to say
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	if err := netlab.Init(); err != nil {
		return fmt.Errorf("network: %w", err)
	}
	images, err := agent.LoadImages(s.Images, map[string]string{"BIN": s.Bin})
	if err != nil {
		return err
	}
	begin := time.Now()
	parts := filepath.Join(s.Bin, "kubeparts")
	shared := ""
	if s.SharedEtcd {
		shared = "http://" + netlab.Outside + ":2379"
		if _, err := cluster.StartProcess(ctx, parts, "etcd",
			cluster.EtcdArgs(filepath.Join(s.Dir, "etcd"), shared), filepath.Join(s.Dir, "etcd"), nil); err != nil {
			return err
		}
	}
	clusters := make([]*cluster.Cluster, s.Clusters)
	errs := make([]error, s.Clusters)
	var wg sync.WaitGroup
	for i := range clusters {
		wg.Go(func() {
			name := clusterName(i + 1)
			clusters[i], errs[i] = cluster.Start(ctx, cluster.Options{
				Name: name, Plan: netlab.Plan{Index: i + 1}, Dir: filepath.Join(s.Dir, name), Parts: parts,
				Etcd: shared, Grace: s.Grace, Images: images, APIArgs: s.APIArgs, Log: log,
			})
			if errs[i] == nil {
				fmt.Fprintf(os.Stderr, "testbed: %s is ready after %.1f s: %s\n",
					name, time.Since(begin).Seconds(), clusters[i].Kubeconfig)
				errs[i] = cluster.Apply(ctx, clusters[i].Config, s.Apply...)
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	servers := make([]*cluster.Servers, len(clusters))
	for i, c := range clusters {
		servers[i] = c.Servers
	}
	if err := cluster.MergeKubeconfigs(filepath.Join(s.Dir, "kubeconfig"), servers...); err != nil {
		return err
	}
	go recordMemory(ctx, filepath.Join(s.Dir, "memory.txt"), clusters)
	if err := os.WriteFile(filepath.Join(s.Dir, "ready"), nil, 0o644); err != nil {
		return err
	}
	fmt.Fprintf(os.Stderr, "testbed: all ready after %.1f s\n", time.Since(begin).Seconds())
	if len(s.Command) == 0 {
		<-ctx.Done()
		return nil
	}
	cmd := exec.CommandContext(ctx, s.Command[0], s.Command[1:]...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 10 * time.Second
	cmd.Env = append(os.Environ(), labEnv(s.Dir, 1)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	return cmd.Run()
}

// recordMemory keeps a small table of what the processes need.
func recordMemory(ctx context.Context, path string, clusters []*cluster.Cluster) {
	for {
		var b strings.Builder
		for _, c := range clusters {
			for _, role := range []string{"etcd", "kube-apiserver", "controllers"} {
				if p := c.Process(role); p != nil {
					fmt.Fprintf(&b, "%s %s %d MiB\n", c.Name, role, p.RSS()/1024)
				}
			}
		}
		_ = os.WriteFile(path, []byte(b.String()), 0o644)
		select {
		case <-ctx.Done():
			return
		case <-time.After(5 * time.Second):
		}
	}
}
