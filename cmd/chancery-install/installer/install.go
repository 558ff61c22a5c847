package installer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	applycore "k8s.io/client-go/applyconfigurations/core/v1"
	"sigs.k8s.io/yaml"
)

// Install installs the hub, and then all members at once. A member that fails does not hold up the
// others. If clientFile is not "", the operator's credentials are written to it.
func Install(ctx context.Context, o Options, clientFile string) (Report, error) {
	r := begin(ctx, install, o)
	r.preflight(ctx)
	if !r.proceed(ctx) || r.hubChosen() && !r.hub.work(ctx, r.hub.install) {
		return r.report, nil
	}
	each(r.members, func(c *cluster) { c.work(ctx, c.install) })
	if clientFile == "" {
		return r.report, nil
	}
	return r.report, r.saveClient(ctx, clientFile)
}

func (c *cluster) install(ctx context.Context) error {
	if err := c.createNamespace(ctx); err != nil {
		return err
	}
	return c.locked(ctx, func(ctx context.Context) error {
		steps := []func(context.Context) error{c.invite, c.plan, c.apply, c.join, c.settle}
		if c.isHub() {
			steps = []func(context.Context) error{c.expose, c.plan, c.apply, c.settle}
		}
		return inOrder(ctx, steps...)
	})
}

// needsURL reports whether members depend on an address of the hub that is not known yet.
func (r *run) needsURL() bool {
	return len(r.Config.Clusters) > 1 && lookup[string](r.hub.values, "hub.url") == ""
}

// expose creates the hub's Service ahead of the release, which adopts it. The hub is told the
// address, and would otherwise have to start twice.
func (c *cluster) expose(ctx context.Context) error {
	if !c.run.needsURL() {
		return nil
	}
	service := c.want.find("Service/" + hubName)
	r, err := c.resource(service)
	if err != nil {
		return err
	}
	if _, err := r.Apply(ctx, hubName, c.owned(service), metav1.ApplyOptions{FieldManager: FieldManager, Force: true}); err != nil {
		return fmt.Errorf("%s: %w", nameOf(service), err)
	}
	if err := c.wait(ctx, "the hub's address", func() error { return c.run.findHub(ctx) }); err != nil {
		return fmt.Errorf("%w; without load balancers, set --hub-url to the address at which members reach the hub", err)
	}
	return nil
}

// annotationInvited marks a token's Secret as the installer's. The Secret stays until the cluster is
// activated. That tells an unfinished install from a cluster that somebody has drained.
const annotationInvited = "chancery.dev/invited"

func (c *cluster) tokenSecret() string {
	return cmp.Or(lookup[string](c.values, "tokenSecret"), tokenName)
}

// invite gives a token to a cluster that is not a member yet. The token is not a value, so that it is
// neither in Helm's history nor in Git.
func (c *cluster) invite(ctx context.Context) error {
	var token struct{ Token string }
	var known member
	if err := c.wait(ctx, "the hub", func() error {
		s, err := c.run.status(ctx)
		if known = s.member(c.name); err != nil || known.joined() && c.authority != "" {
			return err
		}
		token, err = ask[struct{ Token string }](ctx, c.run.hub, "token", "create", "--cluster="+c.name, "--reason=chancery install")
		return err
	}); err != nil || token.Token == "" {
		return err
	}
	old, err := c.secret(ctx, c.tokenSecret())
	if err != nil {
		return err
	}
	as := "new"
	if known.joined() && (old == nil || old.Annotations[annotationInvited] != "new") {
		as = "member" // it lost its certificates, and is to stand as before
	}
	secret := applycore.Secret(c.tokenSecret(), c.namespace).WithData(map[string][]byte{"token": []byte(token.Token)}).
		WithLabels(map[string]string{labelManagedBy: "chancery"}).WithAnnotations(map[string]string{annotationInvited: as})
	_, err = c.CoreV1().Secrets(c.namespace).Apply(ctx, secret, metav1.ApplyOptions{FieldManager: "chancery-install", Force: true})
	return err
}

// join waits until an invited cluster has reported its objects, and activates it.
func (c *cluster) join(ctx context.Context) error {
	token, err := c.secret(ctx, c.tokenSecret())
	if err != nil || token == nil || token.Annotations[annotationInvited] == "" {
		return err
	}
	activate := token.Annotations[annotationInvited] == "new" && !c.run.Config.Clusters[c.index].Shadow
	if err := c.wait(ctx, "the cluster to join", func() error {
		if err := c.rolledOut(ctx, false); err != nil {
			return err
		}
		s, err := c.run.status(ctx)
		switch m := s.member(c.name); {
		case err != nil:
		case !m.joined() || m.UID != c.uid || m.Synced == 0:
			err = errors.New("it has not reported its objects; it must reach the ports 7443 and 4222 of the hub")
		case activate && !m.served():
			_, err = ask[struct{}](ctx, c.run.hub, "clusters", "activate", c.name, "--yes", "--reason=chancery install")
		}
		return err
	}); err != nil {
		return err
	}
	c.say("joined")
	if c.report.Result == Unchanged {
		c.report.Result = Installed
	}
	return ignoreNotFound(c.CoreV1().Secrets(c.namespace).Delete(ctx, token.Name, metav1.DeleteOptions{}))
}

// settle waits until the cluster's pods are ready and its Envoys serve what they should.
func (c *cluster) settle(ctx context.Context) error {
	if err := c.wait(ctx, "the pods", func() error { return c.rolledOut(ctx, false) }); err != nil {
		return err
	}
	if err := c.wait(ctx, "the hub", func() error {
		s, err := c.run.status(ctx)
		m := s.member(c.name)
		if c.report.State = m.State; err == nil && !m.joined() {
			err = errors.New("the cluster is not a member; chancery install joins it")
		}
		return err
	}); err != nil || !(member{State: c.report.State}).served() {
		return err
	}
	err := c.wait(ctx, "the Envoys", func() error {
		if err := c.rolledOut(ctx, true); err != nil {
			return err
		}
		s, err := c.run.status(ctx)
		if err != nil {
			return err
		}
		return s.serving(c.name)
	})
	if err == nil {
		c.checkGateway(ctx)
	}
	return err
}

// saveClient writes the operator's client file. It does not replace that of another install.
func (r *run) saveClient(ctx context.Context, path string) error {
	secret, err := r.hub.CoreV1().Secrets(r.hub.namespace).Get(ctx, operatorName, metav1.GetOptions{})
	if err != nil {
		return fmt.Errorf("client file: %w", err)
	}
	var old Values
	client := Values{}
	if err := yaml.Unmarshal(secret.Data["client.yaml"], &client); err != nil {
		return fmt.Errorf("client file in the Secret %s: %w", operatorName, err)
	}
	if b, err := os.ReadFile(path); err == nil && (yaml.Unmarshal(b, &old) != nil || old["ca"] != client["ca"]) {
		return fmt.Errorf("%s exists and is not a client file of this install; remove it, or name another", path)
	}
	url, _, _ := strings.Cut(lookup[string](r.hub.values, "hub.url"), ",")
	if url == "" {
		url = "https://127.0.0.1:7443"
		r.hub.say("%s needs: kubectl --context %s -n %s port-forward statefulset/%s 7443", path, r.hub.report.Context, r.hub.namespace, hubName)
	}
	client["server"] = url
	return writeYAML(path, 0o600, client)
}
