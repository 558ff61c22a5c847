package installer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/engine"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"
)

// Export says which files WriteFiles writes.
type Export struct {
	Dir string
	// GitOps is argocd or flux, or "" for the values alone.
	GitOps string
	// Repository is the URL of a Git repository with charts/chancery, and Ref a branch or tag in it,
	// such as refs/heads/main.
	Repository, Ref string
}

// WriteFiles writes a directory for each cluster, and returns the paths of the files. It contacts no
// cluster, and writes nothing if any values are invalid. The files contain no token.
func WriteFiles(ctx context.Context, c Config, e Export) ([]string, error) {
	hubURL := cmp.Or(lookup[string](c.given(c.Clusters[0]), "hub.url"), c.HubURL)
	if hubURL == "" && len(c.Clusters) > 1 {
		return nil, errors.New("members need the hub's address: give --hub-url https://HOST:7443, and point HOST to the Service " + hubName)
	}
	var paths []string
	files := map[string][]Values{}
	for i, one := range c.Clusters {
		name := cmp.Or(one.Name, one.Context)
		values := c.valuesOf(i, name, hubURL, nil)
		options := common.ReleaseOptions{Name: releaseName, Namespace: c.namespace(), IsInstall: true}
		if _, err := render(ctx, engine.Engine{}, common.DefaultCapabilities, options, values); err != nil {
			return nil, fmt.Errorf("cluster %s: %w", name, err)
		}
		add := func(file string, documents ...Values) {
			path := filepath.Join(e.Dir, name, file)
			paths, files[path] = append(paths, path), documents
		}
		add("values.yaml", values)
		// In a directory of their own: both tools apply every file of a directory.
		switch e.GitOps {
		case "argocd":
			add("argocd/chancery.yaml", e.application(name, c.namespace(), values))
		case "flux":
			add("flux/chancery.yaml", e.helmRelease(c.namespace(), values)...)
		}
	}
	for _, path := range paths {
		if err := writeYAML(path, 0o644, files[path]...); err != nil {
			return nil, err
		}
	}
	return paths, nil
}

// writeYAML replaces a file.
func writeYAML(path string, mode os.FileMode, documents ...Values) error {
	var texts []string
	for _, d := range documents {
		b, err := yaml.Marshal(d)
		if err != nil {
			return err
		}
		texts = append(texts, string(b))
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), ".chancery-*")
	if err != nil {
		return err
	}
	_, err = f.WriteString(strings.Join(texts, "---\n"))
	if err = errors.Join(err, f.Chmod(mode), f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	return nil
}

func resource(apiVersion, kind, namespace, name string, spec Values) Values {
	return Values{"apiVersion": apiVersion, "kind": kind, "metadata": Values{"name": name, "namespace": namespace}, "spec": spec}
}

func (e Export) application(cluster, namespace string, values Values) Values {
	return resource("argoproj.io/v1alpha1", "Application", "argocd", "chancery-"+cluster, Values{
		"project": "default",
		"source": Values{
			"repoURL": e.Repository, "path": "charts/chancery", "targetRevision": e.Ref,
			"helm": Values{"releaseName": releaseName, "valuesObject": values},
		},
		"destination": Values{"name": cluster, "namespace": namespace},
		"syncPolicy":  Values{"automated": Values{}, "syncOptions": []string{"CreateNamespace=true", "ServerSideApply=true"}},
	})
}

func (e Export) helmRelease(namespace string, values Values) []Values {
	// A member's edges are not ready before it is activated.
	member := values["mode"] == "member"
	return []Values{
		resource("source.toolkit.fluxcd.io/v1", "GitRepository", "flux-system", releaseName, Values{
			"interval": "10m", "url": e.Repository, "ref": Values{"name": e.Ref},
		}),
		resource("helm.toolkit.fluxcd.io/v2", "HelmRelease", "flux-system", releaseName, Values{
			"interval": "10m", "releaseName": releaseName, "targetNamespace": namespace, "storageNamespace": namespace,
			"chart":   Values{"spec": Values{"chart": "./charts/chancery", "reconcileStrategy": "Revision", "sourceRef": Values{"kind": "GitRepository", "name": releaseName}}},
			"install": Values{"createNamespace": true, "disableWait": member},
			"upgrade": Values{"disableWait": member},
			"values":  values,
		}),
	}
}

// ownerOf names the GitOps resource that manages an object, or returns "".
func ownerOf(o metav1.Object) string {
	labels := o.GetLabels()
	if name := labels["helm.toolkit.fluxcd.io/name"]; name != "" {
		return fmt.Sprintf("Flux (HelmRelease %s/%s)", labels["helm.toolkit.fluxcd.io/namespace"], name)
	}
	if name := labels["kustomize.toolkit.fluxcd.io/name"]; name != "" {
		return fmt.Sprintf("Flux (Kustomization %s/%s)", labels["kustomize.toolkit.fluxcd.io/namespace"], name)
	}
	application, _, _ := strings.Cut(o.GetAnnotations()["argocd.argoproj.io/tracking-id"], ":")
	if name := cmp.Or(application, labels["argocd.argoproj.io/instance"]); name != "" {
		return fmt.Sprintf("Argo CD (Application %s)", name)
	}
	for _, f := range o.GetManagedFields() {
		if f.Manager == "argocd-controller" {
			return "Argo CD"
		}
	}
	return ""
}
