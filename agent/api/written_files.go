package api

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"orch/fsm/appspec"
)

// MaxWrittenFiles is the most files that are counted for one path.
const MaxWrittenFiles = 10_000

// WrittenFilesQuery asks what the containers of a service have written to their mounts that keep nothing.
type WrittenFilesQuery struct {
	Service string
	// Mounts are listed besides those that the service has stored, which are unknown if 1.0.0 has applied it.
	Mounts appspec.UnsavedMounts
	// Covered are the paths that get another mount; see WrittenPath.Covered.
	Covered []string
	// WithKept also lists the kept containers, which a removal of the service deletes.
	WithKept bool
	Local    bool // only this node's containers
}

// DecodeWrittenFilesQuery is the reverse of what Client.WrittenFiles sends.
func DecodeWrittenFilesQuery(service string, q url.Values) WrittenFilesQuery {
	return WrittenFilesQuery{
		Service: service, Mounts: appspec.UnsavedMounts(q.Get("mounts")),
		Covered: q["covered"], WithKept: q.Get("kept") == "1", Local: q.Get("local") == "1",
	}
}

// WrittenFiles are the files that new containers of a service would lack.
type WrittenFiles struct {
	Paths []WrittenPath `json:"paths,omitempty"`
	// Unchecked says which containers or nodes may have further files, and why that is unknown.
	Unchecked []string `json:"unchecked,omitempty"`
}

// WrittenPath is a directory of one container that has such files, or a single file if Path equals Newest.
type WrittenPath struct {
	Number int    `json:"number"`
	Path   string `json:"path"`
	// Source and Target are the mount that keeps nothing. Source is empty for an anonymous volume.
	Source string `json:"source"`
	Target string `json:"target"`
	// Covered is set if Path is one of the query's.
	Covered bool `json:"covered,omitempty"`
	// Kept is set for a container that was replaced, and that 'orchctl cp --previous' reads.
	Kept bool `json:"kept,omitempty"`
	// OneOff is set if 'orchctl run' has kept the container.
	OneOff bool `json:"one_off,omitempty"`

	Files      int       `json:"files"`
	Newest     string    `json:"newest"`
	NewestSize int64     `json:"newest_size"`
	NewestTime time.Time `json:"newest_time"`
}

// WrittenFiles lists the files that new containers of a service would lack, apart from caches, logs, temporary files
// and what a start generates.
func (c *Client) WrittenFiles(ctx context.Context, q WrittenFilesQuery) (files WrittenFiles, err error) {
	values := url.Values{
		"mounts": {string(q.Mounts)}, "covered": q.Covered,
		"kept": {queryFlag(q.WithKept)}, "local": {queryFlag(q.Local)},
	}
	path := "/v1/services/" + url.PathEscape(q.Service) + "/written-files?" + values.Encode()
	err = c.call(ctx, http.MethodGet, path, nil, &files)
	return files, err
}
