package testbed

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"time"
)

// labVariable names the folder of the lab, and by being there says that we are in one.
const labVariable = "TESTBED_DIR"

// Outside is the number by which Cut and Heal know the processes of a lab that are in no cluster.
const Outside = 0

// OutsideAddress is the address of the lab's processes that are in no cluster: they speak from it, and pods of every
// cluster reach them there. They may also listen on any address of 10.100.128.0/17, one for each of several servers.
const OutsideAddress = "10.100.0.1"

// LabOptions is how a lab shall be. The zero value is one cluster.
type LabOptions struct {
	// Clusters is how many there are, 1 ≤ Clusters ≤ 9; 0 means 1. One needs about 0.6 GB.
	Clusters int
	// Images is the file that says which program stands for which image, unless it is that of tools/kubernetes.
	Images string
	// Apply lists YAML files and folders that every cluster gets before the tests run.
	Apply []string
	// Grace is the longest time that a container gets between SIGTERM and SIGKILL; 10 s unless set.
	Grace time.Duration
	// APIServerArgs are more flags for the API servers.
	APIServerArgs []string
}

// InLab is what TestMain of a package calls whose tests need pods, several clusters or partitions. It makes a lab, runs
// this very test binary in it, with the same arguments and in the same folder, and takes the lab down; what it returns
// is the exit code. In the lab it runs the tests. It needs root, or a kernel that lets others make user namespaces.
//
// The lab has the file system of the machine and the same environment, but a network of its own: its loopback is not
// the machine's, and nothing outside can be reached. Process numbers are its own, too. The files of the lab, with all
// logs, are kept when a test fails. With -short there is no lab: the tests run, and OpenLab skips those that want one.
func InLab(m *testing.M, o LabOptions) int {
	flag.Parse()
	list := flag.Lookup("test.list")
	if os.Getenv(labVariable) != "" || list != nil && list.Value.String() != "" || testing.Short() {
		return m.Run()
	}
	code, err := runLab(o)
	if err != nil {
		fmt.Fprintln(os.Stderr, "testbed:", err)
		return 1
	}
	return code
}

func runLab(o LabOptions) (int, error) {
	bin, err := kubernetes()
	if err != nil {
		return 0, err
	}
	envoy, err := envoy()
	if err != nil {
		return 0, err
	}
	program, err := chancery() // there is no way to a registry from within
	if err != nil {
		return 0, err
	}
	root, err := moduleRoot()
	if err != nil {
		return 0, err
	}
	self, err := os.Executable()
	if err != nil {
		return 0, err
	}
	dir, err := os.MkdirTemp("", "chancery-lab-")
	if err != nil {
		return 0, err
	}
	args := []string{
		"run", "-dir", dir, "-bin", bin, "-images", cmp.Or(o.Images, filepath.Join(bin, "images.yaml")),
		"-clusters", strconv.Itoa(max(o.Clusters, 1)), "-grace", cmp.Or(o.Grace, 10*time.Second).String(),
	}
	for _, a := range o.Apply {
		args = append(args, "-apply", a)
	}
	for _, a := range o.APIServerArgs {
		args = append(args, "-apiserver-arg", a)
	}
	cmd := exec.Command(filepath.Join(bin, "testbed"), append(append(args, "--", self), os.Args[1:]...)...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), "ENVOY="+envoy, ChanceryVariable+"="+program,
		"CHANCERY_PREVIOUS="+filepath.Join(root, ".cache", "previous", "chancery"), "ENVOY_NEXT="+filepath.Join(root, ".cache", "envoy", "next", "envoy"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	// The signal follows the thread that starts the child: keep it.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := cmd.Run(); err != nil {
		var exit *exec.ExitError
		if !errors.As(err, &exit) {
			return 0, fmt.Errorf("run the lab: %w", err)
		}
		fmt.Fprintf(os.Stderr, "testbed: the files of the lab are in %s\n", dir)
		reportPanics(dir)
		return max(exit.ExitCode(), 1), nil // -1 stands for a signal
	}
	return 0, os.RemoveAll(dir)
}

// reportPanics names the parts of Kubernetes that crashed in a lab. They are started again, so a test sees only failed requests.
func reportPanics(dir string) {
	logs, _ := filepath.Glob(filepath.Join(dir, "c*", "*.log"))
	for _, name := range logs {
		if log, err := os.ReadFile(name); err == nil && bytes.Contains(log, []byte("\npanic: ")) {
			fmt.Fprintf(os.Stderr, "testbed: a part of Kubernetes panicked; see %s\n", name)
		}
	}
}

// A Lab is the lab that the test runs in.
type Lab struct {
	// Dir is where the lab keeps its files: c1, c2 and so on for the clusters, testbed.log for pods and Services.
	Dir string
	// Kubeconfig is the path of a kubeconfig with a context for each cluster: c1, c2 and so on. Programs that are not
	// pods and use it speak from OutsideAddress. KUBECONFIG names it too.
	Kubeconfig string

	clusters []*Cluster
}

// OpenLab returns the lab that the test runs in.
func OpenLab(tb testing.TB) *Lab {
	tb.Helper()
	NeedsKubernetes(tb)
	dir := os.Getenv(labVariable)
	if dir == "" {
		tb.Fatal("this test runs in a lab only: let TestMain call testbed.InLab")
	}
	l := &Lab{Dir: dir, Kubeconfig: filepath.Join(dir, "kubeconfig")}
	for i := 1; ; i++ {
		name := fmt.Sprintf("c%d", i)
		at := filepath.Join(dir, name)
		if _, err := os.Stat(at); err != nil {
			break
		}
		node := fmt.Sprintf("10.%d.0.1", 100+i)
		l.clusters = append(l.clusters, &Cluster{
			Kube:   &Kube{Kubeconfig: filepath.Join(at, "kubeconfig"), Context: name, Dir: at, source: node},
			Number: i, Node: node,
		})
	}
	if len(l.clusters) == 0 {
		tb.Fatalf("the lab in %s has no cluster", dir)
	}
	return l
}

// Clusters returns how many clusters there are.
func (l *Lab) Clusters() int { return len(l.clusters) }

// Cluster returns a cluster by its number, 1 ≤ i ≤ Clusters.
func (l *Lab) Cluster(i int) *Cluster { return l.clusters[i-1] }

// Cut loses all traffic between two clusters, by number, or a cluster and the Outside, silently and on
// connections that exist too. It lasts until Heal or the end of the test. The test itself still reaches a cluster
// through Config, Dialer and Client.
func (l *Lab) Cut(tb testing.TB, a, b int) {
	tb.Helper()
	l.partition(tb, "cut", a, b)
	tb.Cleanup(func() { l.Heal(tb, a, b) })
}

// Heal undoes Cut. To heal what is not cut is no error.
func (l *Lab) Heal(tb testing.TB, a, b int) {
	tb.Helper()
	l.partition(tb, "heal", a, b)
}

// CutOff cuts a cluster from all others and from the Outside.
func (l *Lab) CutOff(tb testing.TB, i int) {
	tb.Helper()
	for other := range len(l.clusters) + 1 {
		if other != i {
			l.Cut(tb, i, other)
		}
	}
}

// HealAll undoes every Cut of a cluster.
func (l *Lab) HealAll(tb testing.TB, i int) {
	tb.Helper()
	for other := range len(l.clusters) + 1 {
		if other != i {
			l.Heal(tb, i, other)
		}
	}
}

func (l *Lab) partition(tb testing.TB, verb string, a, b int) {
	tb.Helper()
	for _, n := range []int{a, b} {
		if n < Outside || n > len(l.clusters) {
			tb.Fatalf("%s %d and %d: there are the clusters 1 to %d, and %d is the outside", verb, a, b, len(l.clusters), Outside)
		}
	}
	runTestbed(tb, verb, strconv.Itoa(a), strconv.Itoa(b))
}

// runTestbed runs a command of the program that manages the lab.
func runTestbed(tb testing.TB, args ...string) {
	tb.Helper()
	if out, err := exec.CommandContext(outlive(tb), filepath.Join(Kubernetes(tb), "testbed"), args...).CombinedOutput(); err != nil {
		tb.Fatalf("testbed %q: %v: %s", args, err, out)
	}
}
