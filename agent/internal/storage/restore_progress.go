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
	writtenAt sync.Map // restore ID -> time.Time
}

// watch follows the directory of a restore until ctx is done.
func (p *restoreProgress) watch(ctx context.Context, id uint64, dir string) {
	defer p.writtenAt.Delete(id)
	for seen := int64(-1); ; {
		if changed := newestChange(ctx, dir); changed != seen {
			seen = changed
			p.writtenAt.Store(id, time.Now())
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(restoreCheckInterval):
		}
	}
}

// newestChange returns the highest ctime (ns) in a tree. Sizes say nothing, since restic preallocates.
func newestChange(ctx context.Context, dir string) (newest int64) {
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { // the tree changes meanwhile
		var st unix.Stat_t
		if unix.Lstat(path, &st) == nil {
			newest = max(newest, st.Ctim.Nano())
		}
		return ctx.Err()
	})
	return newest
}

// impairments reports the stalled restores. The leader ends one that stalls after it has stopped the containers.
func (p *restoreProgress) impairments(v *fsm.State) (out []api.Impairment) {
	for _, r := range v.Restores {
		if r.OpenedBackup != "" {
			continue // no problem of the cluster
		}
		value, _ := p.writtenAt.Load(r.ID)
		since, watched := value.(time.Time)
		if !watched || !r.Active() || r.Phase == fsm.RestoreFrozen || time.Since(since) < restoreStallTimeout {
			continue
		}
		keys := strings.Join(r.Keys(), ", ")
		out = append(out, api.Impairment{
			What: "restore", Subject: keys, Since: since,
			Reason: fmt.Sprintf("the restore of volume %s from %s has made no progress for %s (%s)",
				keys, r.Volumes[0].From.Describe(), api.FormatAge(time.Since(since)), r.Progress()),
			Meaning: fmt.Sprintf("the volume is neither backed up nor moved meanwhile; check 'orchctl backup status' and the pending actions, or run 'orchctl volume restore %s --cancel'", r.Volumes[0].Key),
		})
	}
	return out
}
