package agent

import (
	"context"
	"io"
	"sync"

	"orch/agent/api"
	"orch/agent/volumecopy"
	"orch/agent/volumes"
	"orch/fsm"
)

// volumeAccess gives the API's volume routes this node's volume directory.
func (n *Node) volumeAccess() api.VolumeAccess {
	copier := volumecopy.Copier{HelperSocket: volumecopy.DefaultHelperSocket}
	return api.VolumeAccess{
		Node: n.cfg.NodeID, Store: volumes.Store{Dir: n.cfg.VolumeDir, Node: n.cfg.NodeID}, Peer: n.member.Peers.Client,
		InUse: n.worker.VolumeInUse, OneOffs: n.exec.oneOffs.changes, Usage: volumecopy.Usage,
		Export: func(ctx context.Context, w io.Writer, dir string) error {
			_, err := copier.Export(ctx, w, dir)
			return err
		},
		Import: func(ctx context.Context, r io.Reader, dir string, minFree int64) error {
			_, err := copier.Import(ctx, r, dir, minFree)
			return err
		},
	}
}

// oneOffCounter counts the starts and ends of one-off containers by volume name. The state does
// not show them, and one may start and end within an export.
type oneOffCounter struct {
	mu     sync.Mutex
	counts map[string]uint64
}

func (o *oneOffCounter) count(spec fsm.Spec) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.counts == nil {
		o.counts = map[string]uint64{}
	}
	for _, v := range spec.Volumes {
		o.counts[v.Name]++
	}
}

func (o *oneOffCounter) changes(key string) uint64 {
	name, _, _ := fsm.ParseVolumeKey(key)
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.counts[name]
}
