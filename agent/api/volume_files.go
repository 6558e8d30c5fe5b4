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
)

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

// sendFiles streams some files of a standby copy or a backup.
func (s *Server) sendFiles(w http.ResponseWriter, r *http.Request) {
	paths, err := CleanVolumePaths(r.PathValue("key"), r.URL.Query()["path"])
	if err != nil {
		writeError(w, err)
		return
	}
	s.sendSource(w, r, paths)
}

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
