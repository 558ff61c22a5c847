package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"

	"github.com/chancery-dev/chancery/projector/analyse/plan"
	"github.com/chancery-dev/chancery/projector/message"
)

// PlanFilesCommand asks what would happen if objects were put into a cluster. It changes nothing.
type PlanFilesCommand struct {
	Fleet   string `json:"fleet,omitempty" maxLength:"63"`
	Cluster string `json:"cluster,omitempty" maxLength:"63" doc:"cluster of the objects; required if there are several, unless all objects are in shared namespaces"`
	// Against is the revision to compare with, or 0 for the current state.
	Against uint64       `json:"against,omitempty" doc:"revision to compare with; defaults to the current state"`
	Objects []PlanObject `json:"objects" maxItems:"100000"`
	// Prune deletes the cluster's other objects of the same kinds and namespaces.
	Prune bool `json:"prune,omitempty" doc:"delete other objects of the same kinds in the same namespaces"`
}

// UnmarshalJSON refuses unknown fields, as the validation of other requests does.
func (c *PlanFilesCommand) UnmarshalJSON(b []byte) error {
	type fields PlanFilesCommand
	return unmarshalStrictly(b, (*fields)(c))
}

func unmarshalStrictly(b []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	return d.Decode(into)
}

// PlanObject is an object in its canonical form.
type PlanObject struct {
	Group     string          `json:"group,omitempty" maxLength:"253"`
	Kind      string          `json:"kind" maxLength:"63"`
	Namespace string          `json:"namespace,omitempty" maxLength:"253"`
	Name      string          `json:"name" maxLength:"253"`
	Object    json.RawMessage `json:"object" doc:"the object in canonical form"`
}

// UnmarshalJSON decodes the object, and checks its key. A list of empty objects is thus refused before it is allocated.
func (o *PlanObject) UnmarshalJSON(b []byte) error {
	type fields PlanObject
	if err := unmarshalStrictly(b, (*fields)(o)); err != nil {
		return err
	}
	switch {
	case o.Kind == "" || o.Name == "" || o.Object == nil:
		return errors.New("each of the objects needs kind, name and object")
	case len(o.Kind) > 63 || max(len(o.Group), len(o.Namespace), len(o.Name)) > 253:
		return errors.New("a kind has at most 63 bytes, and a group, namespace or name at most 253")
	}
	return nil
}

// FilePlan is the predicted effect of putting objects into a cluster.
type FilePlan struct {
	Fleet    string `json:"fleet,omitempty"`
	Cluster  string `json:"cluster"`
	Against  string `json:"against" doc:"rN, live, or the files that were compared with"`
	Revision uint64 `json:"revision,omitempty"`
	// Activates means that the plan is for serving a cluster that is not served.
	Activates bool `json:"activates,omitempty"`
	plan.Plan
	Notes []message.Text `json:"notes,omitempty"`
}

// PlanFiles returns the effect of putting objects into a cluster.
func (c *Client) PlanFiles(ctx context.Context, p PlanFilesCommand) (FilePlan, error) {
	var out FilePlan
	return out, c.Post(ctx, PlanPath, p, &out)
}

// PlanPath is the path of plans of objects.
const PlanPath = "/v1/plan"
