package api

import (
	"context"
	"net/url"
	"strconv"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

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
	// Share allows the use of another project's host or volume if either project is isolated.
	Share bool
	// OwnVolumes lists, separated by commas, the volumes that must not belong to another project.
	OwnVolumes string
}

func (o ApplyOptions) query() url.Values {
	v := url.Values{}
	if o.Base != 0 {
		v.Set("base", strconv.FormatUint(o.Base, 10))
	}

	for name, on := range map[string]bool{"stopped": o.Stopped, "restart": o.Restart, "shadowed": o.Shadowed, "start_pending": o.StartPending,
		"routes_freed": o.RoutesFreed, "keep_project": o.KeepProject, "keep_image": o.KeepImage, "share": o.Share,
		"no_build": o.NoBuild} {
		if on {
			v.Set(name, "1")
		}
	}

	if o.Manual != 0 {
		v.Set("manual", strconv.Itoa(o.Manual))
	}
	if o.OwnVolumes != "" {
		v["own_volume"] = strings.Split(o.OwnVolumes, ",")
	}

	for name, value := range map[string]string{"digest": o.Digest, "why": o.Why, "image_key": o.ImageKey,
		"planned_image": o.PlannedImage} {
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

// CheckTogether returns the error that a conflict between specs would cause if they were applied in
// order.
func (c *Client) CheckTogether(ctx context.Context, specs []appspec.Spec) error {
	return c.check(ctx, specs, nil, nil)
}

// BackupLosses says which protection volumes lose if specs are applied and services removed. Single
// plans cannot tell for a volume that several of them mount.
func (c *Client) BackupLosses(ctx context.Context, specs []appspec.Spec, removed []string) ([]string, error) {
	var result CheckResult
	err := c.check(ctx, specs, url.Values{"remove": removed}, &result)
	return result.BackupLosses, err
}
