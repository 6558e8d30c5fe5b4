package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"orch/agent/api/plan"
	"orch/fsm"
)

// RestorePlan is what a restore does. Package plan documents its fields.
type RestorePlan = plan.RestorePlan

// RestoreAccess is what the routes for restores need from their node.
type RestoreAccess struct {
	Now func() int64 // cluster time, ms
	// FindBackup returns the backup of a key with that ID, or the newest one for an empty ID.
	FindBackup func(ctx context.Context, key, id string) (fsm.RestoreSource, error)
	// HasForeignBackups reports whether a key has backups of another cluster or of a removed volume.
	HasForeignBackups func(ctx context.Context, key string) bool
	// ExportStandby writes this node's standby copy with that ID as a tar archive.
	ExportStandby func(ctx context.Context, key string, id uint64, w io.Writer) error
	WriteDump     func(ctx context.Context, from fsm.RestoreSource, w io.Writer) error
	// WriteFiles writes the files or directories at these CleanVolumePaths as a tar archive.
	WriteFiles func(ctx context.Context, from fsm.RestoreSource, paths []string, w io.Writer) error
}

// FromStandby in RestoreRequest.From selects the standby copy.
const FromStandby = "standby"

// RestoreRequest is the body of a restore.
type RestoreRequest struct {
	// From is FromStandby or the ID of a backup. Empty means the standby copy, or else the newest backup.
	From string `json:"from,omitempty"`
	As   string `json:"as,omitempty"`   // the name of a new volume, instead of the volume itself
	Node string `json:"node,omitempty"` // empty lets the cluster choose
	Dry  bool   `json:"dry,omitempty"`  // only check and plan
	// Confirmed, if set, makes the request fail unless it does what that plan said.
	Confirmed *RestorePlan `json:"confirmed,omitempty"`
}

// RestoreVolume begins a restore, which continues in the cluster; Restores shows its outcome.
func (c *Client) RestoreVolume(ctx context.Context, name string, req RestoreRequest) (p RestorePlan, err error) {
	err = c.volumeCall(ctx, http.MethodPost, volumePath(name, "/restore", nil), req, &p)
	return p, err
}

// CancelRestore ends the restore of a volume, which keeps its data.
func (c *Client) CancelRestore(ctx context.Context, name string) (cancelled fsm.VolumeRestore, err error) {
	err = c.volumeCall(ctx, http.MethodDelete, volumePath(name, "/restore", nil), nil, &cancelled)
	return cancelled, err
}

// Restores lists the restores in progress and the last that have ended, oldest first.
func (c *Client) Restores(ctx context.Context) (list []fsm.VolumeRestore, err error) {
	err = c.volumeCall(ctx, http.MethodGet, "/v1/restores", nil, &list)
	return list, err
}

// PlanDump says which dump DownloadDump would write. from is that of RestoreRequest.
func (c *Client) PlanDump(ctx context.Context, name, from string) (p RestorePlan, err error) {
	err = c.volumeCall(ctx, http.MethodGet, volumePath(name, "/dump", url.Values{"from": {from}, "dry": {"1"}}), nil, &p)
	return p, err
}

// DownloadDump writes the saved output of a volume's backup.dump to w. After an error, what was
// written is incomplete.
func (c *Client) DownloadDump(ctx context.Context, name, from string, w io.Writer) error {
	return c.download(ctx, volumePath(name, "/dump", url.Values{"from": {from}}), w)
}

// ExportStandby writes the node's standby copy with that ID to w as a tar archive.
func (c *Client) ExportStandby(ctx context.Context, key string, id uint64, w io.Writer) error {
	return c.download(ctx, "/v1/node/standby-archive?"+url.Values{"key": {key}, "copy": {strconv.FormatUint(id, 10)}}.Encode(), w)
}

// maxVolumePaths bounds the paths of one request, each of which may run restic twice.
const maxVolumePaths = 100

// CleanVolumePaths returns paths in a volume relative to its top, which is ".". It refuses those that
// would get the same VolumePathName.
func CleanVolumePaths(key string, paths []string) (clean []string, err error) {
	if len(paths) == 0 || len(paths) > maxVolumePaths {
		return nil, BadRequestf("expected 1 to %d paths, got %d", maxVolumePaths, len(paths))
	}
	for _, given := range paths {
		if given == "" || strings.Contains(given, "\x00") || slices.Contains(strings.Split(given, "/"), "..") {
			return nil, BadRequestf("path %.200q: expected a path below the top of the volume without '..', such as uploads/logo.png, or / for all of it", given)
		}
		p := path.Join(".", given)
		if i := slices.IndexFunc(clean, func(other string) bool { return VolumePathName(key, other) == VolumePathName(key, p) }); i >= 0 {
			return nil, BadRequestf("paths %.200q and %.200q would both be written as %.200q: restore them to different directories", paths[i], given, VolumePathName(key, p))
		}
		clean = append(clean, p)
	}
	return clean, nil
}

// VolumePathName returns the name that a clean path has in the archive of DownloadFiles.
func VolumePathName(key, cleanPath string) string { return path.Base(path.Join(key, cleanPath)) }

// PlanFiles says which source DownloadFiles would read. from is that of RestoreRequest.
func (c *Client) PlanFiles(ctx context.Context, name, from string, paths []string) (p RestorePlan, err error) {
	err = c.volumeCall(ctx, http.MethodGet, volumePath(name, "/files", url.Values{"from": {from}, "path": paths, "dry": {"1"}}), nil, &p)
	return p, err
}

// DownloadFiles writes files or directories of a volume's standby copy or backup to w as a tar archive,
// each under its VolumePathName. After an error, what was written is incomplete.
func (c *Client) DownloadFiles(ctx context.Context, name, from string, paths []string, w io.Writer) error {
	return c.download(ctx, volumePath(name, "/files", url.Values{"from": {from}, "path": paths}), w)
}

// ExportStandbyFiles is like DownloadFiles, for the node's standby copy with that ID.
func (c *Client) ExportStandbyFiles(ctx context.Context, key string, id uint64, paths []string, w io.Writer) error {
	return c.download(ctx, "/v1/node/standby-archive?"+url.Values{"key": {key}, "copy": {strconv.FormatUint(id, 10)}, "path": paths}.Encode(), w)
}
