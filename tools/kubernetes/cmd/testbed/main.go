// Command testbed runs whole Kubernetes clusters as plain processes in a
// network of their own. See README.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"

	"k8s.io/client-go/tools/clientcmd"

	"github.com/chancery-dev/chancery/tools/kubernetes/internal/agent"
	"github.com/chancery-dev/chancery/tools/kubernetes/internal/cluster"
	"github.com/chancery-dev/chancery/tools/kubernetes/internal/netlab"
)

const usage = `usage:
  testbed run  [flags] -- COMMAND...   start clusters, run COMMAND in the lab, tear down
  testbed up   [flags]                 start clusters and keep them until interrupted
  testbed exec [-dir DIR] -- COMMAND   run COMMAND in a lab that "up" started
  testbed apiserver -dir DIR           etcd and an API server on loopback, until standard input ends
  testbed apply [-kubeconfig F] PATH...   server-side apply of YAML files or folders
  testbed cut  A B / testbed heal A B  (inside the lab) partition two clusters, by number; 0 is the outside
  testbed cut-pod PID IP... / heal-pod    (inside the lab) lose what the pod of a process sends to these addresses
`

func main() {
	if len(os.Args) < 2 {
		fmt.Fprint(os.Stderr, usage)
		os.Exit(2)
	}
	args := os.Args[2:]
	var err error
	switch os.Args[1] {
	case "run", "up":
		err = outer(os.Args[1] == "run", args)
	case "exec":
		err = enter(args)
	case "apiserver":
		err = serveAPI(args)
	case "apply":
		err = apply(args)
	case "cut", "heal":
		err = partition(os.Args[1] == "cut", args)
	case "cut-pod", "heal-pod":
		err = partitionPod(os.Args[1] == "cut-pod", args)
	case "_init":
		err = initProcess()
	case "_supervise":
		err = supervise()
	case "_container":
		err = agent.RunContainer()
	default:
		fmt.Fprint(os.Stderr, usage)
		os.Exit(2)
	}
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		os.Exit(exit.ExitCode())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "testbed:", err)
		os.Exit(1)
	}
}

func apply(args []string) error {
	fs := flag.NewFlagSet("apply", flag.ExitOnError)
	kubeconfig := fs.String("kubeconfig", os.Getenv("KUBECONFIG"), "kubeconfig")
	_ = fs.Parse(args)
	cfg, err := clientcmd.BuildConfigFromFlags("", *kubeconfig)
	if err != nil {
		return err
	}
	cfg.QPS, cfg.Burst = 400, 800
	return cluster.Apply(context.Background(), cfg, fs.Args()...)
}

func partition(cut bool, args []string) error {
	if len(args) != 2 {
		return errors.New("want the numbers of two clusters, counted from 1, or 0 for the outside")
	}
	var plans [2]netlab.Plan
	for i, a := range args {
		n, err := strconv.Atoi(a)
		if err != nil || n < 0 {
			return fmt.Errorf("cluster number %q", a)
		}
		plans[i].Index = n
	}
	return netlab.Partition(plans[0], plans[1], cut)
}

func partitionPod(cut bool, args []string) error {
	if len(args) < 2 {
		return errors.New("want the id of a process in the pod, and IP addresses")
	}
	pid, err := strconv.Atoi(args[0])
	if err != nil {
		return fmt.Errorf("process id %q", args[0])
	}
	var to []net.IP
	for _, a := range args[1:] {
		ip := net.ParseIP(a)
		if ip == nil {
			return fmt.Errorf("IP address %q", a)
		}
		to = append(to, ip)
	}
	return netlab.PartitionPod(pid, to, cut)
}
