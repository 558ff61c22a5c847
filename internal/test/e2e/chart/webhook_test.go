package chart_test

import (
	"errors"
	"fmt"
	"strings"

	"github.com/chancery-dev/chancery/internal/test/testbed"
)

// checkWebhook checks a gateway with the Mapping m0: history names who
// changes it, and an upgrade keeps what the collectors registered.
func (s *gateway) checkWebhook(chancery func(args ...string) (string, error)) {
	kubectl, n := testbed.Kubectl(s), 0
	until(s, "history names the user", func() error {
		n++ // a busy webhook may miss a change
		s.run(kubectl, "--as=alice", "--as-group=system:masters", "patch", "mapping", "m0", "--type=merge", "-p", fmt.Sprintf(`{"spec": {"timeout_ms": %d}}`, 1000+n))
		out, err := chancery("history", "mapping/m0")
		if err == nil && !strings.Contains(out, "alice") {
			err = errors.New(out)
		}
		return err
	})
	registered := func() string {
		return s.run(kubectl, "get", "validatingwebhookconfigurations", "-o", "jsonpath={..clientConfig}")
	}
	before := registered()
	s.run(s.helm, "upgrade", "chancery", "charts/chancery", "--namespace", "chancery", "--reuse-values")
	if after := registered(); after != before {
		s.Errorf("an upgrade changed the webhook from %s to %s", before, after)
	}
}
