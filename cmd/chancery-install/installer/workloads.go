package installer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
)

// pods returns the pods of a component, or with "" those of all.
func (c *cluster) pods(ctx context.Context, component string) ([]corev1.Pod, error) {
	selector := ofRelease
	if component != "" {
		selector += "," + labelComponent + "=" + component
	}
	l, err := c.CoreV1().Pods(c.namespace).List(ctx, metav1.ListOptions{LabelSelector: selector})
	if err != nil {
		return nil, err
	}
	return l.Items, nil
}

func isReady(p corev1.Pod) bool {
	return p.DeletionTimestamp == nil && slices.ContainsFunc(p.Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}

// rolledOut returns an error unless all pods are of the newest template and ready. The edges count
// only if the cluster is served: in shadow mode they are never ready.
func (c *cluster) rolledOut(ctx context.Context, served bool) error {
	var errs []error
	seen := map[string]bool{}
	judge := func(m metav1.ObjectMeta, observed int64, want, all, updated, ready int32) {
		seen[m.Name] = true
		if !served && m.Name == edgeName {
			return
		}
		if observed < m.Generation || all != want || updated != want || ready != want {
			errs = append(errs, fmt.Errorf("%s: of %d pods, %d are up to date and %d ready%s",
				m.Name, max(want, all), updated, ready, c.trouble(ctx, m.Labels[labelComponent])))
		}
	}
	// Not by ofRelease: Argo CD may set the label of the instance to the name of its Application.
	ours := metav1.ListOptions{LabelSelector: "app.kubernetes.io/name=chancery"}
	sets, err := c.AppsV1().StatefulSets(c.namespace).List(ctx, ours)
	if err != nil {
		return err
	}
	for _, s := range sets.Items {
		judge(s.ObjectMeta, s.Status.ObservedGeneration, *s.Spec.Replicas, s.Status.Replicas, s.Status.UpdatedReplicas, s.Status.ReadyReplicas)
	}
	deployments, err := c.AppsV1().Deployments(c.namespace).List(ctx, ours)
	if err != nil {
		return err
	}
	for _, d := range deployments.Items {
		judge(d.ObjectMeta, d.Status.ObservedGeneration, *d.Spec.Replicas, d.Status.Replicas, d.Status.UpdatedReplicas, d.Status.ReadyReplicas)
		for _, cond := range d.Status.Conditions {
			if cond.Type == appsv1.DeploymentReplicaFailure && cond.Status == corev1.ConditionTrue {
				errs = append(errs, fmt.Errorf("%s: %s", d.Name, cond.Message))
			}
		}
	}
	daemons, err := c.AppsV1().DaemonSets(c.namespace).List(ctx, ours)
	if err != nil {
		return err
	}
	for _, d := range daemons.Items {
		s := d.Status
		judge(d.ObjectMeta, s.ObservedGeneration, s.DesiredNumberScheduled, s.CurrentNumberScheduled, s.UpdatedNumberScheduled, s.NumberReady)
	}
	for _, name := range []string{collectorName, edgeName} {
		if !seen[name] {
			errs = append(errs, fmt.Errorf("%s does not exist", name))
		}
	}
	return errors.Join(errs...)
}

// trouble says why a pod of a component is not ready, as the end of a sentence. It returns "" if
// that is not known.
func (c *cluster) trouble(ctx context.Context, component string) string {
	pods, _ := c.pods(ctx, component) // the caller has an error already
	for _, p := range pods {
		if p.DeletionTimestamp != nil || isReady(p) {
			continue
		}
		for _, cond := range p.Status.Conditions {
			if cond.Type == corev1.PodScheduled && cond.Status == corev1.ConditionFalse {
				return fmt.Sprintf("; %s is not scheduled: %s", p.Name, cond.Message)
			}
		}
		for _, s := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
			if s.Ready || s.State.Terminated != nil && s.State.Terminated.ExitCode == 0 {
				continue
			}
			tail := &corev1.PodLogOptions{Container: s.Name, TailLines: new(int64(2))}
			if b, err := c.CoreV1().Pods(c.namespace).GetLogs(p.Name, tail).DoRaw(ctx); err == nil && len(b) > 0 {
				return fmt.Sprintf("; the log of %s ends:\n%s", p.Name, ending(string(b)))
			}
			if w := s.State.Waiting; w != nil {
				return strings.TrimSpace(fmt.Sprintf("; %s: %s %s", p.Name, w.Reason, w.Message))
			}
		}
	}
	return ""
}

// ending returns the last two lines of a program's output, shortened.
func ending(output string) string {
	lines := strings.Split(strings.TrimSpace(output), "\n")
	return fmt.Sprintf("%.1500s", strings.Join(lines[max(0, len(lines)-2):], "\n"))
}
