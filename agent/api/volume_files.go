package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"orch/fsm"
)

// maxVolumePaths bounds the paths of one request, each of which may run restic twice.
const maxVolumePaths = 100

// CleanVolumePaths returns paths in a volume relative to its top, which is ".". It refuses those that
// would get the same VolumePathName.
func CleanVolumePaths(key string, paths []string) (clean []string, err error) {
	if len(paths) == 0 || len(paths) > maxVolumePaths {
		return nil, badRequestf("expected 1 to %d paths, got %d", maxVolumePaths, len(paths))
	}
	for _, given := range paths {
		if given == "" || strings.Contains(given, "\x00") || slices.Contains(strings.Split(given, "/"), "..") {
			return nil, badRequestf("path %.200q: expected a path below the top of the volume without '..', such as uploads/logo.png, or / for all of it", given)
		}
		p := path.Join(".", given)
		if i := slices.IndexFunc(clean, func(other string) bool { return VolumePathName(key, other) == VolumePathName(key, p) }); i >= 0 {
			return nil, badRequestf("paths %.200q and %.200q would both be written as %.200q: restore them to different directories", paths[i], given, VolumePathName(key, p))
		}
		clean = append(clean, p)
	}
	return clean, nil
}

// VolumePathName returns the name that a clean path has in the archive of DownloadFiles.
func VolumePathName(key, cleanPath string) string { return path.Base(path.Join(key, cleanPath)) }

// sendFiles streams some files of a standby copy or a backup. With dry=1 it responds with the plan that
// names the source.
func (s *Server) sendFiles(w http.ResponseWriter, r *http.Request) {
	key, query := r.PathValue("key"), r.URL.Query()
	v, err := s.restoreView(r.Context(), key, "")
	if err == nil && v.AtLevel() < fsm.ProjectLevel { // an older node would send all of its standby copy
		err = levelError(v, "restores of single files", fsm.ProjectLevel)
	}
	var paths []string
	if err == nil {
		paths, err = CleanVolumePaths(key, query["path"])
	}
	if err != nil {
		writeError(w, err)
		return
	}
	from, warnings, err := s.chooseSource(r.Context(), v, key, query.Get("from"))
	switch {
	case err != nil:
		writeError(w, err)
	case from.Dump:
		writeError(w, fmt.Errorf("%w: %s is a dump, which has no single files: write it to standard output with --stdout", ErrBadRequest, from.Describe()))
	case query.Get("dry") == "1":
		writeJSON(w, http.StatusOK, RestorePlan{Volumes: []fsm.RestoredVolume{{Key: key, From: from}}, Now: s.backend.Restores.Now(), Warnings: warnings})
	default:
		s.log.Info("sending files", "by", s.callerName(r), "volume", key, "from", from.Describe(), "paths", paths)
		s.sendStream(w, r, key, "application/x-tar", func(w io.Writer) error { return s.backend.Restores.WriteFiles(r.Context(), from, paths, w) })
	}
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
