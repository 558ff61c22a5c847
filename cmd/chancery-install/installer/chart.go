package installer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/common/util"
	"helm.sh/helm/v4/pkg/chart/loader/archive"
	chart "helm.sh/helm/v4/pkg/chart/v2"
	"helm.sh/helm/v4/pkg/chart/v2/loader"
	chartutil "helm.sh/helm/v4/pkg/chart/v2/util"
	"helm.sh/helm/v4/pkg/engine"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	kubeyaml "k8s.io/apimachinery/pkg/util/yaml"

	"github.com/chancery-dev/chancery/charts"
)

// Names in the chart.
const (
	releaseName   = "chancery"
	hubName       = "chancery-hub"
	edgeName      = "chancery-edge"
	collectorName = "chancery-collector"
	operatorName  = "chancery-operator"
	authorityName = "chancery-authority"
	tokenName     = "chancery-token"

	labelComponent = "app.kubernetes.io/component"
	labelManagedBy = "app.kubernetes.io/managed-by"
	// ofRelease selects the objects of the release, with their pods and volume claims.
	ofRelease = "app.kubernetes.io/name=chancery,app.kubernetes.io/instance=" + releaseName
	// ofParts selects the Secrets that the parts create.
	ofParts = labelManagedBy + "=chancery"
)

type object = unstructured.Unstructured

func nameOf(o *object) string { return o.GetKind() + "/" + o.GetName() }

// loadChart returns a new copy of the embedded chart, because Helm changes the one that it gets.
func loadChart() (*chart.Chart, error) {
	var files []*archive.BufferedFile
	err := fs.WalkDir(charts.Files, ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		name, top := strings.CutPrefix(path, "chancery/")
		if !top {
			name = "charts/" + path
		}
		data, err := charts.Files.ReadFile(path)
		files = append(files, &archive.BufferedFile{Name: name, Data: data})
		return err
	})
	if err != nil {
		return nil, err
	}
	return loader.LoadFiles(files)
}

// rendered is what the chart makes of a set of values.
type rendered struct {
	metadata *chart.Metadata
	objects  []*object
}

// render validates the values and renders the chart.
func render(ctx context.Context, e engine.Engine, caps *common.Capabilities, o common.ReleaseOptions, values Values) (rendered, error) {
	c, err := loadChart()
	if err != nil {
		return rendered{}, err
	}
	out := rendered{metadata: c.Metadata}
	if err := chartutil.ProcessDependencies(c, values); err != nil {
		return out, err
	}
	top, err := util.ToRenderValues(c, values, o, caps)
	if err != nil {
		return out, err
	}
	files, err := e.RenderWithContext(ctx, c, top)
	if err != nil {
		return out, err
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if !strings.HasSuffix(name, ".yaml") {
			continue
		}
		objects, err := decode(files[name])
		if err != nil {
			return out, fmt.Errorf("%s: %w", name, err)
		}
		// Hooks come and go during an operation.
		objects = slices.DeleteFunc(objects, func(o *object) bool { return o.GetAnnotations()["helm.sh/hook"] != "" })
		out.objects = append(out.objects, objects...)
	}
	return out, nil
}

// find returns the object Kind/name, or nil.
func (r rendered) find(name string) *object {
	for _, o := range r.objects {
		if nameOf(o) == name {
			return o
		}
	}
	return nil
}

func decode(manifest string) ([]*object, error) {
	var out []*object
	for d := kubeyaml.NewYAMLToJSONDecoder(strings.NewReader(manifest)); ; {
		var o object
		switch err := d.Decode(&o.Object); {
		case errors.Is(err, io.EOF):
			return out, nil
		case err != nil:
			return nil, err
		case len(o.Object) > 0:
			out = append(out, &o)
		}
	}
}
