package storage

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"orch/agent/api"
	"orch/fsm"
)

const (
	// restoreCheckInterval is the time between two walks through the files of a restore.
	restoreCheckInterval = 15 * time.Second
	// restoreStallTimeout leaves restic time to read the index of a large repository. A stalled restore
	// is only reported, because it continues when the repository is back.
	restoreStallTimeout = 2 * time.Minute
)

// restoreProgress knows when each restore to this node last wrote something. It looks at the files,
// because restic and the copier may run in helper processes.
type restoreProgress struct {
	lastWrites sync.Map // restore ID -> lastWrite
}

// lastWrite is when a restore was last seen to write, and the space that its files took then.
type lastWrite struct {
	at    time.Time
	bytes int64
}

func (w lastWrite) isStalled() bool { return time.Since(w.at) >= restoreStallTimeout }

// watch follows the directory of a restore until ctx is done.
func (p *restoreProgress) watch(ctx context.Context, id uint64, dir string) {
	defer p.lastWrites.Delete(id)
	for seen := int64(-1); ; {
		if changed, bytes := measureTree(ctx, dir); changed != seen {
			seen = changed
			p.lastWrites.Store(id, lastWrite{time.Now(), bytes})
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(restoreCheckInterval):
		}
	}
}

// measureTree returns the highest ctime (ns) in a tree, and its disk usage. Only the ctime shows a stall, since
// restic preallocates.
func measureTree(ctx context.Context, dir string) (newest, bytes int64) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { // the tree changes meanwhile
		var st unix.Stat_t
		if unix.Lstat(path, &st) == nil {
			newest = max(newest, st.Ctim.Nano())
			bytes += st.Blocks * 512
		}
		return ctx.Err()
	})
	return newest, bytes
}

// downloads implements api.VolumeAccess.Downloads.
func (p *restoreProgress) downloads() map[uint64]api.Download {
	all := map[uint64]api.Download{}
	for id, value := range p.lastWrites.Range {
		last := value.(lastWrite)
		all[id.(uint64)] = api.Download{Bytes: last.bytes, Stalled: last.isStalled()}
	}
	return all
}

// impairments reports the stalled restores. The leader ends one that stalls after it has stopped the containers.
func (p *restoreProgress) impairments(v *fsm.State) (out []api.Impairment) {
	for _, r := range v.Restores {
		value, _ := p.lastWrites.Load(r.ID)
		last, watched := value.(lastWrite)
		if !watched || !r.Active() || r.Phase == fsm.RestoreFrozen || !last.isStalled() {
			continue
		}
		keys := strings.Join(r.Keys(), ", ")
		out = append(out, api.Impairment{
			What: "restore", Subject: keys, Since: last.at,
			Reason: fmt.Sprintf("the restore of volume %s from %s has made no progress for %s (%s)",
				keys, r.Volumes[0].From.Describe(), api.FormatAge(time.Since(last.at)), r.Progress()),
			Meaning: fmt.Sprintf("the volume is neither backed up nor moved meanwhile; check 'orchctl backup status' and the pending actions, or run 'orchctl volume restore %s --cancel'", r.Volumes[0].Key),
		})
	}
	return out
}
