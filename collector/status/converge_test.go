package status_test

import (
	"context"
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/chancery-dev/chancery/api/chancery/v1alpha1"
	"github.com/chancery-dev/chancery/internal/test/testbed"
	"github.com/chancery-dev/chancery/projector"
)

// Two thousand objects of which a tenth has something to say converge with one
// request for each thing that is to be written; the log says in what time. With
// CHANCERY_SOAK set, the worst case follows: all of them become bad, and good again.
func TestTwoThousandObjectsConverge(t *testing.T) {
	const objects = 2000
	k := testbed.APIServer(t)
	k.ApplyFiles(t, charts(t, "definitions"))
	c := cluster{Kube: k, t: t, client: k.Dynamic(t), namespace: k.Namespace(t), version: "v3alpha1"}
	fine := make([]projector.ObjectStatus, objects)
	var wait sync.WaitGroup
	for worker := range 8 {
		wait.Go(func() {
			for i := worker; i < objects && !t.Failed(); i += 8 {
				fine[i] = c.mapping(fmt.Sprintf("m%04d", i))
			}
		})
	}
	wait.Wait()
	if t.Failed() {
		t.FailNow()
	}
	w, count, _ := c.run(nil)
	some, all := make([]projector.ObjectStatus, objects), make([]projector.ObjectStatus, objects)
	for i, s := range fine {
		some[i], all[i] = s, bad(s)
		if i%10 == 0 {
			some[i] = bad(s)
		}
	}
	converge := func(what string, told []projector.ObjectStatus, reports int) {
		t.Helper()
		begin := time.Now()
		w.Handle(true, told)
		bad := 0
		c.until(what, func() (string, bool) {
			inactive, running := c.states()
			bad = c.reports()
			return fmt.Sprintf("%d inactive, %d running, %d reports", inactive, running, bad), inactive == reports && running == objects-reports && bad == reports
		})
		took, requests := time.Since(begin), 0
		n := count.take()
		for _, times := range n {
			requests += times
		}
		t.Logf("%s: %d objects in %v, %d requests: %v", what, objects, took.Round(10*time.Millisecond), requests, n)
		if n["PATCH mappings/status"] > objects || n["PATCH objectreports"]+n["DELETE objectreports"] > objects || n["POST events"]+n["PATCH events"] > objects {
			t.Errorf("%s: an object was written twice: %v", what, n)
		}
	}
	converge("a tenth is bad", some, objects/10)
	w.Handle(true, some)
	// One change at the end of the queue shows that nothing was written for the others.
	last := fine[0]
	last.Revision++
	w.Handle(false, []projector.ObjectStatus{last})
	c.state("m0000", "Running")
	c.says("mapping-m0000", "")
	if n := count.take(); n["PATCH mappings/status"] != 1 || n["PATCH objectreports"] != 0 || n["DELETE objectreports"] != 1 || n["POST events"] > 1 {
		t.Errorf("requests for one change: %v", n)
	}
	if os.Getenv("CHANCERY_SOAK") == "" {
		return
	}
	converge("all are bad", all, objects)
	converge("all are good", fine, 0)
}

// states counts Mappings by their state.
func (c cluster) states() (inactive, running int) {
	c.t.Helper()
	list, err := c.mappings().List(context.Background(), metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		c.t.Fatal(err)
	}
	for _, u := range list.Items {
		switch state, _, _ := unstructured.NestedString(u.Object, "status", "state"); state {
		case "Inactive":
			inactive++
		case "Running":
			running++
		}
	}
	return inactive, running
}

func (c cluster) reports() int {
	c.t.Helper()
	list, err := c.client.Resource(v1alpha1.ObjectReports).Namespace(c.namespace).List(context.Background(), metav1.ListOptions{ResourceVersion: "0"})
	if err != nil {
		c.t.Fatal(err)
	}
	return len(list.Items)
}
