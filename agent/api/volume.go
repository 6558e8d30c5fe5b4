package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"orch/agent/api/plan"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Package plan documents the fields of these types.
type (
	VolumeInfo       = plan.VolumeInfo       // a line of `volume ls`
	VolumeStatus     = plan.VolumeStatus     // the machine-readable status of a volume
	VolumeProtection = plan.VolumeProtection // the status of a volume's standby copy and backups
	BackupStageInfo  = plan.BackupStageInfo  // one stage of VolumeProtection
)

// The values of VolumeInfo.Status.
const (
	VolumeReady        = plan.VolumeReady
	VolumeMoving       = plan.VolumeMoving
	VolumeMissing      = plan.VolumeMissing
	VolumeNodeDown     = plan.VolumeNodeDown
	VolumeNotCreated   = plan.VolumeNotCreated
	VolumeChoiceNeeded = plan.VolumeChoiceNeeded
	VolumeUnconfirmed  = plan.VolumeUnconfirmed
	VolumeRemoving     = plan.VolumeRemoving
	VolumeUnused       = plan.VolumeUnused
)

// Volumes lists the volumes. With sizes, the nodes measure them, which may take a few seconds.
func (c *Client) Volumes(ctx context.Context, sizes bool) (list []VolumeInfo, err error) {
	err = c.volumeCall(ctx, http.MethodGet, "/v1/volumes?sizes="+queryFlag(sizes), nil, &list)
	return list, err
}

// RemoveVolume deletes a volume, or only one node's directory, and returns what is affected. With
// dry it only checks.
func (c *Client) RemoveVolume(ctx context.Context, name, node string, dry bool) (list []VolumeInfo, err error) {
	err = c.volumeCall(ctx, http.MethodDelete, volumePath(name, "", url.Values{"node": {node}, "dry": {queryFlag(dry)}}), nil, &list)
	return list, err
}

// ExpectVolume records that a volume has data somewhere, so that it never starts empty.
func (c *Client) ExpectVolume(ctx context.Context, name, project string) error {
	return c.volumeCall(ctx, http.MethodPost, volumePath(name, "/expect", url.Values{"project": {project}}), nil, nil)
}

func volumePath(name, action string, query url.Values) string {
	return "/v1/volumes/" + url.PathEscape(name) + action + "?" + query.Encode()
}

// AcceptVolumeRequest is the body of Client.AcceptVolume.
type AcceptVolumeRequest struct {
	Epoch uint64 `json:"epoch"`
}

// AcceptVolume serves a volume although it went back in time. epoch is that of its VolumeInfo.
func (c *Client) AcceptVolume(ctx context.Context, name string, epoch uint64) error {
	return c.volumeCall(ctx, http.MethodPost, volumePath(name, "/accept", nil), AcceptVolumeRequest{epoch}, &struct{}{})
}

// UnscopedWarning explains the risk of a volume without a scope, or returns "".
func UnscopedWarning(v *fsm.State, spec appspec.Spec, x appspec.Volume) string {
	return plan.UnscopedWarning(v, spec, x)
}

// FormatAge rounds an age down to one unit, as in 45s, 90m, 30h or 3d.
func FormatAge(age time.Duration) string { return plan.FormatAge(age) }

// Package plan documents the fields of these types.
type (
	ImportOptions = plan.ImportOptions // where an archive is imported
	ImportPlan    = plan.ImportPlan    // what an import does
)

// ExportVolume writes a volume to w as a tar. After an error, what was written is incomplete.
func (c *Client) ExportVolume(ctx context.Context, name, node string, live bool, w io.Writer) error {
	return c.download(ctx, volumePath(name, "/export", url.Values{"node": {node}, "live": {queryFlag(live)}}), w)
}

// ImportVolume replaces the content of a volume with a tar archive; with a nil archive it only
// checks. The volume is ready once its node has confirmed the data. After an error, a Read of
// archive may still be blocked.
func (c *Client) ImportVolume(ctx context.Context, name string, o ImportOptions, archive io.Reader) (plan ImportPlan, err error) {
	query := url.Values{"node": {o.Node}, "replace": {queryFlag(o.Replace)}, "dry": {queryFlag(archive == nil)}}
	if o.TakeOver.Project != "" {
		query.Set("take_over", o.TakeOver.Project)
		query.Set("last_start", fmt.Sprint(o.TakeOver.LastStart))
	}
	path := volumePath(name, "/import", query)
	if archive == nil {
		err = c.volumeCall(ctx, http.MethodPost, path, nil, &plan)
	} else {
		err = c.upload(ctx, http.MethodPost, path, archive, &plan)
	}
	return plan, err
}
