package api

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Package plan documents the fields of these types.
type (
	Plan         = plan.Plan         // what applying a spec would do
	Change       = plan.Change       // a spec key whose value changes
	PlanRow      = plan.PlanRow      // what happens to one container
	PlanVolume   = plan.PlanVolume   // a volume of a service after the apply
	PlanPortMove = plan.PlanPortMove // a container that gives up its port
)

// Without a digest, an image's name may mean another image by the time of the apply: the client may have gone on
// through a node that lacks the build, or the engine may have stopped responding.

// PlanWithImage is a plan, and the image that it was made for.
type PlanWithImage struct {
	Plan
	// PlannedImage is for ApplyOptions. It is empty for an image with a digest, and from a node of 1.0.0.
	PlannedImage string `json:"planned_image,omitempty"`
}

// ApplyOptions control how a spec is applied.
type ApplyOptions struct {
	Base    uint64 // revision that the plan was based on; 0 accepts any
	Restart bool   // replace every container, even if nothing has changed
	Why     string
	Digest  string // the image digest from the plan
	Stopped bool   // create a new service in the stopped state
	// PlannedImage, from the plan, refuses an apply that would bring another image.
	PlannedImage string
	// StartPending, with Stopped, lets the next apply start the service if this one does not.
	StartPending bool
	// Shadowed is set for a restore. It accepts routes that belong to another service, which keeps
	// them.
	Shadowed bool
	Manual   int // with Shadowed, the manual scale of a new service
	// RoutesFreed lets a plan assume that other services have given up the spec's routes.
	RoutesFreed bool
	// KeepProject refuses to replace a service of another project.
	KeepProject bool
	// KeepImage keeps the image of a service that already has this image name, even if the tag has moved.
	KeepImage bool
	// NoBuild keeps the running image even if it has another name than the one that a user has rolled back.
	NoBuild bool
	// ImageKey is a built image of the cluster, to run in place of what the spec's image name means now. An apply
	// gives it that name.
	ImageKey string
	// Share allows writing to another project's host path, and using its host or volume if either is isolated.
	Share bool
	// OpenProject makes the spec's project an open one if it is new.
	OpenProject bool
	// OwnVolumes lists, separated by commas, the volumes that must not belong to another project.
	OwnVolumes string
	// After are the migrations that an update waits for.
	After []fsm.Migration
	// Lookups lets the node answer from its queries for the command's other services.
	Lookups ImageLookups
}

// ImageLookups identifies the requests for which a node asks about each image only once.
type ImageLookups struct {
	// ID is chosen for one command, whose requests share responses. If it is empty, none do.
	ID string
	// Round counts, from 1, how often the command has planned its services. The plans of one round share the
	// responses of registries and of the engine. The changes have 0, and share only those of registries.
	Round int
}

type imageLookupsKey struct{}

// WithImageLookups returns the context in which a node serves a request with ApplyOptions.Lookups.
func WithImageLookups(ctx context.Context, l ImageLookups) context.Context {
	return context.WithValue(ctx, imageLookupsKey{}, l)
}

// ImageLookupsOf returns the value of WithImageLookups, or the zero value.
func ImageLookupsOf(ctx context.Context) ImageLookups {
	l, _ := ctx.Value(imageLookupsKey{}).(ImageLookups)
	return l
}

func (o ApplyOptions) query() url.Values {
	v := url.Values{}
	if o.Base != 0 {
		v.Set("base", strconv.FormatUint(o.Base, 10))
	}

	for name, on := range map[string]bool{"stopped": o.Stopped, "restart": o.Restart, "shadowed": o.Shadowed, "start_pending": o.StartPending,
		"routes_freed": o.RoutesFreed, "keep_project": o.KeepProject, "keep_image": o.KeepImage, "share": o.Share,
		"no_build": o.NoBuild, "open_project": o.OpenProject} {
		if on {
			v.Set(name, "1")
		}
	}

	if o.Manual != 0 {
		v.Set("manual", strconv.Itoa(o.Manual))
	}
	if o.Lookups.Round != 0 {
		v.Set("lookup_round", strconv.Itoa(o.Lookups.Round))
	}
	if o.OwnVolumes != "" {
		v["own_volume"] = strings.Split(o.OwnVolumes, ",")
	}
	for _, m := range o.After {
		v.Add("after", m.Service+":"+strconv.FormatUint(m.Revision, 10))
	}

	for name, value := range map[string]string{"digest": o.Digest, "why": o.Why, "image_key": o.ImageKey,
		"planned_image": o.PlannedImage, "lookup_id": o.Lookups.ID} {
		if value != "" {
			v.Set(name, value)
		}
	}

	return v
}

// Apply creates or updates a service.
func (c *Client) Apply(ctx context.Context, s appspec.Spec, o ApplyOptions) error {
	_, err := c.sendSpec(ctx, "/v1/services", s, o, nil)
	return err
}

// Plan returns what applying a spec would do.
func (c *Client) Plan(ctx context.Context, s appspec.Spec, o ApplyOptions) (Plan, error) {
	p, err := c.PlanWithImage(ctx, s, o)
	return p.Plan, err
}

// PlanWithImage is Plan for a caller that goes on to apply the spec.
func (c *Client) PlanWithImage(ctx context.Context, s appspec.Spec, o ApplyOptions) (p PlanWithImage, err error) {
	if o.OwnVolumes != "" { // a node refuses thousands of them in the query before it reads the spec
		if err := CheckSubmittedSize(s); err != nil {
			return p, err
		}
	}

	notes, err := c.sendSpec(ctx, "/v1/plan", s, o, &p)
	p.SetNotes(append(p.CodedNotes, fsm.NewNotes("key-ignored", nil, notes...)...))
	return p, err
}

// Diff lists the keys that differ between two specs, sorted, without values that may be secret.
func Diff(a, b appspec.Spec) []Change { return plan.Diff(a, b) }

// AllowedMounts has the host paths that each node allows with --allow-mount, by node ID.
type AllowedMounts map[string][]string

// AllowedMounts returns the host paths that the nodes allow; with local, only those of this node.
func (c *Client) AllowedMounts(ctx context.Context, local bool) (AllowedMounts, error) {
	var allowed AllowedMounts
	err := c.call(ctx, http.MethodGet, "/v1/allowed-mounts?local="+queryFlag(local), nil, &allowed)
	return allowed, err
}
