package agent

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

	"orch/fsm"
)

// After a power cut without a quorum Raft gives back its last snapshot only,
// for the rest of the log is not known to be committed. So the last view is kept
// beside it, and the proxy serves from that until the log has caught up.

// LoadView returns the last view that was saved, or nil where there is none.
func (f *Dir) LoadView() (*fsm.State, error) {
	path := filepath.Join(f.Path, ViewFile)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read last view: %w", err)
	}
	v, err := fsm.ReadSnapshot(bytes.NewReader(b))
	if err != nil {
		return nil, fmt.Errorf("read last view %s: %w", path, err)
	}
	return v, nil
}

func (f *Dir) SaveView(v *fsm.State) error {
	var b bytes.Buffer
	if err := fsm.WriteSnapshot(&b, v); err != nil {
		return err
	}
	return f.writeFile(ViewFile, b.Bytes())
}

// viewSaveInterval bounds how often the view is written: a roll-out changes the
// table many times a second, and one fsync a second is enough to lose little.
const viewSaveInterval = time.Second

// viewRetryInterval is the wait after a write that failed (a full disk, mostly).
const viewRetryInterval = 5 * time.Second

// ViewSource is where the newest table is read. While the log is read again that is the saved one: a
// table from the middle of the log must not take its place.
type ViewSource interface {
	Subscribe() (changed <-chan struct{}, end func())
	View() *fsm.State
}

// PersistViews saves the view whenever the table has changed, until ctx ends. A full
// disk is logged once and costs nothing else.
func (f *Dir) PersistViews(ctx context.Context, source ViewSource, log *slog.Logger) error {
	changed, end := source.Subscribe()
	defer end()
	var saved uint64
	failing := false
	for {
		var retry <-chan time.Time
		if v := source.View(); v.Changed > saved {
			err := f.SaveView(v)
			if err == nil {
				saved = v.Changed
			} else {
				retry = time.After(viewRetryInterval)
			}
			if (err != nil) != failing {
				failing = err != nil
				log.Warn("last view on disk", "ok", !failing, "err", err)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(viewSaveInterval):
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-retry:
		}
	}
}
