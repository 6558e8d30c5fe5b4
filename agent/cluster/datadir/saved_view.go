package datadir

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
)

// After a power failure without a quorum, Raft restores only its last snapshot, because the rest of
// the log is not known to be committed. So the last view of the state is saved too, and the proxy
// serves from it until the log has caught up.

// LoadView returns the saved view, or nil if there is none.
func (d *Dir) LoadView() (*fsm.State, error) {
	path := filepath.Join(d.Path, ViewFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read saved state: %w", err)
	}
	v, err := fsm.ReadSnapshot(bytes.NewReader(b))
	if err != nil {
		return nil, fmt.Errorf("read saved state %s: %w", path, err)
	}
	return v, nil
}

// SaveView writes a view of the state.
func (d *Dir) SaveView(v *fsm.State) error {
	var b bytes.Buffer
	if err := fsm.WriteSnapshot(&b, v); err != nil {
		return err
	}
	return d.writeFile(ViewFile, b.Bytes())
}

// viewSaveInterval limits how often the view is written. A rolling update changes the state many
// times a second, and one fsync a second loses little.
const viewSaveInterval = time.Second

// viewRetryInterval is the wait after a failed write, usually caused by a full disk.
const viewRetryInterval = 5 * time.Second

// ViewSource provides the newest state. While the log is replayed, it must return the saved view,
// so that a state from the middle of the log does not overwrite it.
type ViewSource interface {
	Subscribe() (changed <-chan struct{}, unsubscribe func())
	View() *fsm.State
}

// PersistViews saves the view whenever the state changes, until ctx is done. A full disk is logged
// once and has no other effect.
func (d *Dir) PersistViews(ctx context.Context, source ViewSource, log *slog.Logger) error {
	changed, unsubscribe := source.Subscribe()
	defer unsubscribe()

	var saved uint64
	failing := false
	for {
		var retry <-chan time.Time
		if v := source.View(); v.Changed > saved {
			err := d.SaveView(v)
			if err == nil {
				saved = v.Changed
			} else {
				retry = time.After(viewRetryInterval)
			}
			if (err != nil) != failing {
				failing = err != nil
				log.Warn("writing the saved state", "ok", !failing, "err", err)
			}
		}

		if !backoff.Sleep(ctx, viewSaveInterval) {
			return nil
		}

		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-retry:
		}
	}
}
