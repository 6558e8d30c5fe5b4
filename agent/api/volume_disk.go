package api

import (
	"context"
	"io"
	"net/http"
	"net/url"

	"orch/fsm"
)

// VolumeStore is a node's volume directory, as implemented by package volumedir.
type VolumeStore interface {
	Path(key string) string
	Open(v *fsm.State, r fsm.VolumeRecord) error
	Stage(incoming string) error
	Staging(incoming string) string
	Staged(incoming, key string) string
	Sync(incoming string) error
	Reserve() int64
}

// VolumeAccess is what the volume routes need from their node, in addition to the state.
type VolumeAccess struct {
	Node  string
	Store VolumeStore
	// Peer returns a client of another node.
	Peer func(node string) (*Client, error)
	// Usage, Export and Import are implemented by package volumecopy.
	Usage  func(ctx context.Context, dir string) (bytes, files int64, err error)
	Export func(ctx context.Context, w io.Writer, dir string) error
	Import func(ctx context.Context, r io.Reader, dir string, minFree int64) error
	// Room returns the space that copies may take.
	Room func() (int64, error)
	// InUse returns an error if a container of this node may write to the volume.
	InUse func(ctx context.Context, key string) error
	// OneOffs changes whenever a one-off container with the volume starts or ends on this node.
	OneOffs func(key string) uint64
	// Downloads, if set, returns the progress of the restores to this node, by their IDs.
	Downloads func() map[uint64]Download
}

// Download is the progress of a restore on its node.
type Download struct {
	// Bytes is an upper bound, because a file may take all its space once it is begun.
	Bytes   int64 `json:"bytes"`
	Stalled bool  `json:"stalled,omitempty"`
}

// DiskSizes returns the sizes of those of the node's directories that it can measure promptly.
func (c *Client) DiskSizes(ctx context.Context, keys []string) (sizes map[string]int64, err error) {
	err = c.volumeCall(ctx, http.MethodPost, "/v1/node/disk/sizes", keys, &sizes)
	return sizes, err
}

// DiskSpace returns the node's room for copies, and the sizes of these directories.
func (c *Client) DiskSpace(ctx context.Context, keys []string) (space DiskSpace, err error) {
	err = c.volumeCall(ctx, http.MethodPost, "/v1/node/disk/space", keys, &space)
	return space, err
}

// ExportFromDisk is ExportVolume for the node's own directory.
func (c *Client) ExportFromDisk(ctx context.Context, key string, live bool, w io.Writer) error {
	query := url.Values{"key": {key}, "live": {queryFlag(live)}}
	return c.download(ctx, "/v1/node/disk/export?"+query.Encode(), w)
}

// StageOnDisk unpacks the archive of an import on the node, under the name incoming.
func (c *Client) StageOnDisk(ctx context.Context, incoming, key string, archive io.Reader) error {
	query := url.Values{"key": {key}, "incoming": {incoming}}
	return c.upload(ctx, http.MethodPut, "/v1/node/disk/staged?"+query.Encode(), archive, nil)
}

// DiscardStaged deletes what StageOnDisk has unpacked.
func (c *Client) DiscardStaged(ctx context.Context, incoming string) error {
	query := url.Values{"incoming": {incoming}}
	return c.volumeCall(ctx, http.MethodDelete, "/v1/node/disk/staged?"+query.Encode(), nil, nil)
}

// DiskSpace is what a node reports before and during a copy.
type DiskSpace struct {
	Room      int64               `json:"room"`
	Arch      string              `json:"arch"`
	Sizes     map[string]int64    `json:"sizes,omitempty"`
	Downloads map[uint64]Download `json:"downloads,omitempty"`
}
