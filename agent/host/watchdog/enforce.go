package watchdog

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"
)

// Engine is the part of a container engine that enforces orders.
type Engine interface {
	// Find returns the selected containers that are running or paused.
	Find(ctx context.Context, u Users) ([]Container, error)
	// Signal does not wait for the container to exit, and never removes it.
	Signal(ctx context.Context, id string, s Signal) error
}

// Container is a container that is running or paused.
type Container struct {
	ID, Name string
	Paused   bool
}

// Signal is what is done to a container.
type Signal int

// The signals.
const (
	Resume    Signal = iota
	Terminate        // the container's stop signal
	Kill
)

// signalTimeout limits one call to the engine, so that a stuck container delays the others little.
const signalTimeout = 2 * time.Second

// thaw resumes the containers of f that are paused.
func thaw(ctx context.Context, e Engine, f freeze, log *slog.Logger) error {
	users, err := e.Find(ctx, f.Users)
	return errors.Join(err, forEach(ctx, users, func(ctx context.Context, c Container) error {
		if !c.Paused || !slices.Contains(f.IDs, c.ID) {
			return nil
		}
		if err := e.Signal(ctx, c.ID, Resume); err != nil {
			return err
		}
		log.Warn("resumed a container that a copy had left paused", "container", c.Name)
		return nil
	}))
}

func forEach(ctx context.Context, list []Container, do func(context.Context, Container) error) error {
	ctx, cancel := context.WithTimeout(ctx, signalTimeout)
	defer cancel()
	errs := make([]error, len(list))
	var wg sync.WaitGroup
	for i, c := range list {
		wg.Go(func() { errs[i] = do(ctx, c) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// stopUsers sends s to the users of a lease, and returns how many there were. Each gets Terminate
// only once, because many programs take a second stop signal as an order to abort.
func stopUsers(ctx context.Context, e Engine, dir string, l Lease, s Signal, log *slog.Logger) (int, error) {
	users, err := e.Find(ctx, l.Users)
	return len(users), errors.Join(err, forEach(ctx, users, func(ctx context.Context, c Container) error {
		// The record comes first, so that orchd never takes the exit for the end of the container's work.
		isNew, recordErr := recordStop(dir, c.ID, l.Reason)
		switch {
		case s == Kill:
			log.Warn("killing container", "container", c.Name, "reason", l.Reason)
		case isNew:
			log.Warn("stopping container", "container", c.Name, "reason", l.Reason, "grace", l.Grace)
		default:
			return recordErr
		}
		return errors.Join(recordErr, e.Signal(ctx, c.ID, s))
	}))
}

// recordStop reports whether the container had no record yet. The leases of several volumes may stop
// it at the same time.
func recordStop(dir, id, reason string) (isNew bool, err error) {
	f, err := os.OpenFile(filepath.Join(dir, stoppedDir, id), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	_, err = f.WriteString(reason)
	err = errors.Join(err, f.Close())
	return err == nil, err
}
