package api

import (
	"context"
	"fmt"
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

// volumeDisk is the volume directory of this node or of another.
type volumeDisk interface {
	measure(ctx context.Context, keys []string) (map[string]int64, error)
	space(ctx context.Context, keys []string) (DiskSpace, error)
	export(ctx context.Context, key string, live bool, w io.Writer) error
	stage(ctx context.Context, incoming, key string, archive io.Reader) error
	discard(ctx context.Context, incoming string) error
}

func (s *Server) diskOf(node string) volumeDisk {
	if node == s.backend.Volumes.Node {
		return s.localDisk()
	}
	return remoteDisk{node, s.backend.Volumes.Peer}
}

type localDisk struct {
	VolumeAccess
	state    StateReader
	proposer Proposer
}

func (s *Server) localDisk() localDisk {
	return localDisk{*s.backend.Volumes, s.backend.State, s.backend.Proposer}
}

// diskRoutes serve localDisk to the remoteDisk of other nodes.
var diskRoutes = []route{
	nodeRoute("POST /v1/node/disk/sizes", withDisk((*Server).sendDiskSizes)),
	nodeRoute("POST /v1/node/disk/space", withDisk((*Server).sendDiskSpace)),
	nodeRoute("GET /v1/node/disk/export", withDisk((*Server).sendDiskExport)),
	nodeRoute("PUT /v1/node/disk/staged", withDisk((*Server).stageOnDisk)),
	nodeRoute("DELETE /v1/node/disk/staged", withDisk((*Server).discardStaged)),
}

func withDisk(next func(*Server, http.ResponseWriter, *http.Request, localDisk)) routeHandler {
	return func(s *Server, w http.ResponseWriter, r *http.Request) {
		if s.backend.Volumes.Store == nil {
			writeError(w, errNoVolumeAccess)
			return
		}
		next(s, w, r, s.localDisk())
	}
}

func (s *Server) sendDiskSizes(w http.ResponseWriter, r *http.Request, d localDisk) {
	var keys []string
	if err := readJSON(w, r, &keys); err != nil {
		writeError(w, err)
		return
	}
	sizes, err := d.measure(r.Context(), keys)
	reply(w, sizes, err)
}

func (s *Server) sendDiskExport(w http.ResponseWriter, r *http.Request, d localDisk) {
	s.sendExport(w, r, d, r.URL.Query().Get("key"))
}

func (s *Server) stageOnDisk(w http.ResponseWriter, r *http.Request, d localDisk) {
	body, done := uploadBody(w, r)
	defer done()
	reply(w, struct{}{}, d.stage(r.Context(), r.URL.Query().Get("incoming"), r.URL.Query().Get("key"), body))
}

func (s *Server) discardStaged(w http.ResponseWriter, r *http.Request, d localDisk) {
	reply(w, struct{}{}, d.discard(r.Context(), r.URL.Query().Get("incoming")))
}

var errNoVolumeAccess = fmt.Errorf("%w: this server has no volume directory", ErrBadRequest)

type remoteDisk struct {
	node string
	peer func(node string) (*Client, error)
}

func (d remoteDisk) withClient(f func(*Client) error) error {
	if d.peer == nil {
		return errNoVolumeAccess
	}
	c, err := d.peer(d.node)
	if err == nil {
		err = f(c)
	}
	if err != nil {
		return fmt.Errorf("node %s: %w", d.node, err)
	}
	return nil
}

func (d remoteDisk) measure(ctx context.Context, keys []string) (sizes map[string]int64, err error) {
	err = d.withClient(func(c *Client) (err error) {
		sizes, err = c.DiskSizes(ctx, keys)
		return err
	})
	return sizes, err
}

func (d remoteDisk) export(ctx context.Context, key string, live bool, w io.Writer) error {
	return d.withClient(func(c *Client) error { return c.ExportFromDisk(ctx, key, live, w) })
}

func (d remoteDisk) stage(ctx context.Context, incoming, key string, archive io.Reader) error {
	return d.withClient(func(c *Client) error { return c.StageOnDisk(ctx, incoming, key, archive) })
}

func (d remoteDisk) discard(ctx context.Context, incoming string) error {
	return d.withClient(func(c *Client) error { return c.DiscardStaged(ctx, incoming) })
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
