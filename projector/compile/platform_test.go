package compile_test

import (
	"fmt"
	"testing"

	"github.com/chancery-dev/chancery/ledger"
	"github.com/chancery-dev/chancery/projector"
)

// TestAnAnnotationMakesNoPlatform in a cluster that has none yet, unless it was there at first.
func TestAnAnnotationMakesNoPlatform(t *testing.T) {
	const listener = "port: 8080, protocol: HTTP, securityModel: XFP, hostBinding: {namespace: {from: ALL}}"
	for kind, fields := range map[string]string{"Listener": listener, "Module": "config: {server_name: mine}"} {
		embedded := ledger.ObjectKey{Cluster: "east", Group: "getambassador.io", Kind: kind, Namespace: "team", Name: "ambassador@service.web"}
		annotation := fmt.Sprintf("{apiVersion: getambassador.io/v3alpha1, kind: %s, name: ambassador, %s}", kind, fields)
		annotated := fmt.Sprintf("{apiVersion: v1, kind: Service, metadata: {name: web, namespace: team, "+
			"annotations: {getambassador.io/config: %q}}, spec: {clusterIP: 10.0.0.1}}", annotation)

		t.Run(kind+" later", func(t *testing.T) {
			in := newInstallOf(t, projector.DefaultSettings(), "", annotated)
			in.expectState(in.apply("AuthService team/auth", "auth_service: '10.0.0.2:80'"), projector.Rejected)
			if !in.finds(embedded, projector.CodePlatform) {
				t.Errorf("it has no finding %s", projector.CodePlatform)
			}
			in.expectState(in.apply("Listener gateway/http", listener), projector.Accepted)
			in.expectFull()
		})
		t.Run(kind+" at first", func(t *testing.T) {
			in := newInstallOf(t, projector.DefaultSettings(), annotated, "")
			in.expectState(in.apply("AuthService team/auth", "auth_service: '10.0.0.2:80'"), projector.Accepted)
		})
	}
}
