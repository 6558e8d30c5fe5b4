package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// CopyContainer is a container whose files can be copied.
type CopyContainer struct {
	Number int    `json:"number"`
	Node   string `json:"node"`
	// Kept is when it was replaced, for a previous container.
	Kept time.Time `json:"kept,omitzero"`
	// OneOff is set if 'orchctl run' has kept the container. No replica has its number.
	OneOff bool `json:"one_off,omitempty"`
}

// CopyContainers are the containers of a service, with the one to prefer first.
type CopyContainers struct {
	Containers []CopyContainer `json:"containers"`
	// Missing are the nodes that may have more, but did not respond.
	Missing []string `json:"missing,omitempty"`
}

// FilesRequest names a path in a container. For a list of containers, only Service, Previous and Node count.
type FilesRequest struct {
	Service  string
	Number   int
	Node     string
	Previous bool
	Path     string
	// Loose means that all entries of the uploaded archive go into the directory Path.
	Loose bool
}

// CopyResult describes what was copied into a container.
type CopyResult struct {
	Path    string `json:"path"`
	Files   int    `json:"files"`
	Bytes   int64  `json:"bytes"`
	Skipped int    `json:"skipped,omitempty"` // devices and FIFOs
	// Owner (UID:GID) and Mode (octal) are set if the copy has a single file.
	Owner string `json:"owner,omitempty"`
	Mode  string `json:"mode,omitempty"`
	// Shared is "cluster" if all containers of the service see the copy, and "node" if those on its node do.
	Shared string `json:"shared,omitempty"`
}

func (r FilesRequest) url(route string) string {
	query := url.Values{
		"number": {strconv.Itoa(r.Number)}, "node": {r.Node}, "path": {r.Path},
		"previous": {queryFlag(r.Previous)}, "loose": {queryFlag(r.Loose)},
	}
	return "/v1/services/" + url.PathEscape(r.Service) + route + "?" + query.Encode()
}

// CopyContainers lists the current or previous containers of a service.
func (c *Client) CopyContainers(ctx context.Context, r FilesRequest) (list CopyContainers, err error) {
	err = c.volumeCall(ctx, http.MethodGet, r.url("/files/containers"), nil, &list)
	return list, err
}

// CopyFrom writes the tar archive of a path in a container. It fails unless the archive is complete.
func (c *Client) CopyFrom(ctx context.Context, r FilesRequest, w io.Writer) error {
	return c.download(ctx, r.url("/files"), w)
}

// CopyTo extracts a tar archive in a container. Nothing changes unless all of the archive arrives.
func (c *Client) CopyTo(ctx context.Context, r FilesRequest, archive io.Reader) (result CopyResult, err error) {
	err = c.upload(ctx, http.MethodPut, r.url("/files"), archive, &result)
	return result, err
}
