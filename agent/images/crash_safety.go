package images

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"orch/agent/lib/disk"
	"orch/agent/runner/engine"
	"orch/agent/runner/engine/docker"
)

// arrivalsDir, in the data directory, has a file for each image that the engine is loading or pulling.
const arrivalsDir = "image-arrivals"

// discardPatience is how long the removal of unused layers may fail. The node gets no image meanwhile.
const discardPatience = 2 * time.Minute

const damagedImageAdvice = "see docs/troubleshooting.md, 'Damaged image'"

// arrivals keeps a power cut from leaving an image with empty files, which Docker would list like any other.
// An arrival is recorded before it begins, and the record is deleted when the engine's disks are synced. So a
// record from an earlier boot names an image that must be removed.
type arrivals struct {
	dir    string
	boot   string // see disk.BootID
	docker *docker.Engine
	log    *slog.Logger

	mu           sync.Mutex
	loaded       bool // the records of an earlier orchd have been read
	interrupted  []arrival
	failingSince time.Time // of their removal
}

// arrival is the record of one load or pull. Its file has the boot and then the names, one in a line.
type arrival struct {
	path  string
	boot  string
	names []string // those that the image may get, and that the engine did not have before
	began time.Time
}

func readArrival(path string) (arrival, error) {
	info, err := os.Stat(path)
	if err != nil {
		return arrival{}, err
	}
	content, err := os.ReadFile(path)
	boot, names, _ := strings.Cut(string(content), "\n")
	return arrival{path: path, boot: boot, names: strings.Fields(names), began: info.ModTime()}, err
}

// receive runs transfer, and returns when what it has added to the engine is on disk.
func (a *arrivals) receive(ctx context.Context, names []string, transfer func() error) error {
	if err := a.discardInterrupted(ctx); err != nil {
		return err
	}

	record, err := a.begin(names)
	if err != nil {
		return fmt.Errorf("record the arrival of an image: %w", err)
	}

	transferErr := transfer()
	err = a.sync() // also after a failure, which may leave layers
	if err == nil {
		err = a.end(record)
	}
	if err != nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		record.boot = "" // its writes may be lost, as in a power cut
		a.interrupted = append(a.interrupted, record)
	}

	return errors.Join(transferErr, err)
}

func (a *arrivals) begin(names []string) (arrival, error) {
	if err := os.MkdirAll(a.dir, 0o700); err != nil {
		return arrival{}, err
	}
	if err := disk.SyncDir(filepath.Dir(a.dir)); err != nil {
		return arrival{}, err
	}
	path := filepath.Join(a.dir, rand.Text())
	content := a.boot + "\n" + strings.Join(names, "\n") + "\n"
	if err := disk.WriteAtomically(path, []byte(content)); err != nil {
		return arrival{}, err
	}
	return readArrival(path)
}

func (a *arrivals) end(records ...arrival) error {
	for _, record := range records {
		if err := os.RemoveAll(record.path); err != nil {
			return err
		}
	}
	return disk.SyncDir(a.dir)
}

// sync writes the engine's images and tags to disk.
func (a *arrivals) sync() error {
	for _, dir := range a.docker.DataDirs() {
		if err := disk.SyncFileSystemOrAll(dir); err != nil {
			return fmt.Errorf("write the engine's images to disk: %w", err)
		}
	}
	return nil
}

// checkName fails if an interrupted arrival may have left an image with that name, which cannot be removed.
// Other images stay usable then.
func (a *arrivals) checkName(ctx context.Context, name string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.load(); err != nil {
		return err
	}
	if slices.ContainsFunc(a.interrupted, func(r arrival) bool { return slices.Contains(r.names, name) }) {
		return a.cleanUp(ctx)
	}
	if !a.failingSince.IsZero() {
		return nil
	}
	// The name may be the ID of such an image.
	if err := a.cleanUp(ctx); errors.Is(err, engine.ErrUnavailable) {
		return err
	}
	return nil
}

// discardInterrupted removes the images and layers of the arrivals that never reached the disk.
func (a *arrivals) discardInterrupted(ctx context.Context) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if err := a.load(); err != nil {
		return err
	}
	return a.cleanUp(ctx)
}

// load reads the records of an earlier orchd, once. The caller must hold a.mu.
func (a *arrivals) load() error {
	if a.loaded {
		return nil
	}

	entries, err := os.ReadDir(a.dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	var records []arrival
	for _, entry := range entries {
		path := filepath.Join(a.dir, entry.Name())
		if strings.HasPrefix(entry.Name(), ".") { // half written, so its transfer never began
			_ = os.Remove(path)
			continue
		}

		record, err := readArrival(path)
		if err != nil {
			return err
		}
		records = append(records, record)
	}

	a.interrupted, a.loaded = records, true
	return nil
}

// cleanUp ends the interrupted arrivals. The caller must hold a.mu.
func (a *arrivals) cleanUp(ctx context.Context) error {
	if len(a.interrupted) == 0 {
		return nil
	}
	if err := a.docker.Ping(ctx); err != nil {
		return err
	}

	if err := a.discardLost(ctx); err != nil {
		if a.failingSince.IsZero() && ctx.Err() == nil {
			a.failingSince = time.Now()
		}
		return fmt.Errorf("clean up after an interrupted image transfer (%s): %w", damagedImageAdvice, err)
	}

	if err := a.sync(); err != nil {
		return err
	}
	if err := a.end(a.interrupted...); err != nil {
		return err
	}

	a.interrupted = nil
	a.failingSince = time.Time{}
	return nil
}

// discardLost removes what may have lost writes. An arrival of this boot has not: only orchd has ended.
func (a *arrivals) discardLost(ctx context.Context) error {
	var names []string
	var starts []time.Time
	for _, record := range a.interrupted {
		if record.boot == "" || record.boot != a.boot {
			names = append(names, record.names...)
			starts = append(starts, record.began)
		}
	}
	if len(starts) == 0 {
		return nil
	}

	for _, name := range names {
		if err := a.docker.DiscardImage(ctx, name); err != nil {
			return err
		}
	}

	err := a.docker.DiscardUnusedLayers(ctx, slices.MinFunc(starts, time.Time.Compare))
	keepsFailing := !a.failingSince.IsZero() && time.Since(a.failingSince) >= discardPatience
	switch {
	case err == nil:
		a.log.Warn("removed what an interrupted image transfer had left", "images", names)
	case keepsFailing && ctx.Err() == nil:
		a.log.Error("cannot remove the layers of an interrupted image transfer, which may have empty files",
			"images", names, "reason", err, "advice", damagedImageAdvice)
	default:
		return err
	}

	return nil
}
