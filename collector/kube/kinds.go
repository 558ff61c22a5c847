package kube

import (
	"github.com/chancery-dev/chancery/collector"
	apiserver "github.com/chancery-dev/chancery/internal/kube"
)

// builtin has the queries for the collected kinds that Kubernetes itself defines, except Secrets and ConfigMaps.
var builtin = map[collector.GroupKind]apiserver.Query{
	{Kind: "Namespace"}: {Resource: apiserver.GVR("", "v1", "namespaces"), Kind: "Namespace"},
	{Kind: "Service"}:   {Resource: apiserver.GVR("", "v1", "services"), Kind: "Service"},
	{Group: "networking.k8s.io", Kind: "Ingress"}: {
		Resource: apiserver.GVR("networking.k8s.io", "v1", "ingresses"), Kind: "Ingress",
	},
	{Group: "networking.k8s.io", Kind: "IngressClass"}: {
		Resource: apiserver.GVR("networking.k8s.io", "v1", "ingressclasses"), Kind: "IngressClass",
	},
}

var (
	secretKind = collector.GroupKind{Kind: "Secret"}

	definitions = apiserver.Query{
		Resource: apiserver.GVR("apiextensions.k8s.io", "v1", "customresourcedefinitions"), Kind: "CustomResourceDefinition", Large: true,
	}
)

// SecretAccess is the way in which Secrets are read. In all cases only the facts of Secrets that
// something refers to are recorded. ConfigMaps that something refers to are read in the same way, but never all at once.
type SecretAccess string

// The ways to read Secrets.
const (
	// SecretsByName watches each referenced Secret separately, so that Roles can list them in
	// resourceNames. At most 200 Secrets are watched.
	SecretsByName SecretAccess = "by-name"
	// SecretsByNamespace watches all Secrets in each namespace in which one is referred to, so that
	// Roles in these namespaces are sufficient.
	SecretsByNamespace SecretAccess = "by-namespace"
	// SecretsAll watches all Secrets of the cluster with one watch. It needs a ClusterRole.
	SecretsAll SecretAccess = "all"
)

// The defaults of Options.MaxWatches: for SecretsByName, and for the modes that watch whole namespaces.
const maxNamed, maxNamespaces = 200, 2000

// withoutIrrelevantSecrets is the field selector for watches of many Secrets. It leaves out types that hold no certificate
// and may be numerous or large.
const withoutIrrelevantSecrets = "type!=helm.sh/release.v1,type!=kubernetes.io/service-account-token,type!=bootstrap.kubernetes.io/token"

func configMapQuery(namespace, name string) apiserver.Query {
	return apiserver.Query{Resource: apiserver.GVR("", "v1", "configmaps"), Kind: "ConfigMap", Namespace: namespace, Name: name}
}

func secretQuery(namespace, name string) apiserver.Query {
	q := apiserver.Query{Resource: apiserver.GVR("", "v1", "secrets"), Kind: "Secret", Namespace: namespace, Name: name}
	if name == "" {
		q.Fields = withoutIrrelevantSecrets
	}
	return q
}
