package server

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"sync"

	"orch/agent/api"
	"orch/agent/api/plan"
)

// diskRoutes serve localDisk to the remoteDisk of other nodes.
var diskRoutes = []route{
	nodeRoute("POST /v1/node/disk/sizes", withDisk((*Server).sendDiskSizes)),
	nodeRoute("POST /v1/node/disk/space", withDisk((*Server).sendDiskSpace)),
	nodeRoute("GET /v1/node/disk/export", withDisk((*Server).sendDiskExport)),
	nodeRoute("PUT /v1/node/disk/staged", withDisk((*Server).stageOnDisk)),
	nodeRoute("DELETE /v1/node/disk/staged", withDisk((*Server).discardStaged)),
}

// volumeDisk is the volume directory of this node or of another.
type volumeDisk interface {
	measure(ctx context.Context, keys []string) (map[string]int64, error)
	space(ctx context.Context, keys []string) (api.DiskSpace, error)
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
	api.VolumeAccess
	state    StateReader
	proposer Proposer
}

func (s *Server) localDisk() localDisk {
	return localDisk{*s.backend.Volumes, s.backend.State, s.backend.Proposer}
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

var errNoVolumeAccess = fmt.Errorf("%w: this server has no volume directory", api.ErrBadRequest)

type remoteDisk struct {
	node string
	peer func(node string) (*api.Client, error)
}

func (d remoteDisk) withClient(f func(*api.Client) error) error {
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
	err = d.withClient(func(c *api.Client) (err error) {
		sizes, err = c.DiskSizes(ctx, keys)
		return err
	})
	return sizes, err
}

func (d remoteDisk) export(ctx context.Context, key string, live bool, w io.Writer) error {
	return d.withClient(func(c *api.Client) error { return c.ExportFromDisk(ctx, key, live, w) })
}

func (d remoteDisk) stage(ctx context.Context, incoming, key string, archive io.Reader) error {
	return d.withClient(func(c *api.Client) error { return c.StageOnDisk(ctx, incoming, key, archive) })
}

func (d remoteDisk) discard(ctx context.Context, incoming string) error {
	return d.withClient(func(c *api.Client) error { return c.DiscardStaged(ctx, incoming) })
}

// measureSpace queries nodes at once. Unlike measure, it waits for large volumes. A node without any
// gets little time, because another can take its place.
func (s *Server) measureSpace(
	ctx context.Context, keys map[string][]string,
) (map[string]api.DiskSpace, map[string]error) {
	spaces, errs := map[string]api.DiskSpace{}, map[string]error{}
	short, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	for node, keys := range keys {
		ctx := ctx
		if len(keys) == 0 {
			ctx = short
		}

		wg.Go(func() {
			space, err := s.diskOf(node).space(ctx, keys)
			mu.Lock()
			defer mu.Unlock()
			spaces[node], errs[node] = space, err
		})
	}
	wg.Wait()

	return spaces, errs
}

func (d localDisk) space(ctx context.Context, keys []string) (api.DiskSpace, error) {
	if d.Room == nil {
		return api.DiskSpace{}, errNoVolumeAccess
	}

	room, err := d.Room()
	sizes := map[string]int64{}
	for _, key := range keys {
		if err = cmp.Or(err, plan.CheckVolumeName(key)); err == nil {
			sizes[key], _, err = d.Usage(ctx, d.Store.Path(key))
		}
	}
	if err != nil {
		return api.DiskSpace{}, err
	}

	space := api.DiskSpace{Room: room, Arch: runtime.GOARCH, Sizes: sizes}
	if d.Downloads != nil {
		space.Downloads = d.Downloads()
	}

	return space, nil
}

func (s *Server) sendDiskSpace(w http.ResponseWriter, r *http.Request, d localDisk) {
	var keys []string
	var space api.DiskSpace
	err := readJSON(w, r, &keys)
	if err == nil {
		space, err = d.space(r.Context(), keys)
	}
	reply(w, space, err)
}

func (d remoteDisk) space(ctx context.Context, keys []string) (space api.DiskSpace, err error) {
	err = d.withClient(func(c *api.Client) (err error) {
		space, err = c.DiskSpace(ctx, keys)
		return err
	})
	return space, err
}
