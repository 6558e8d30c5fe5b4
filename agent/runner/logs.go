package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
)

// ErrNoContainer means that this node has no container with the requested number.
var ErrNoContainer = errors.New("no such container on this node")

// Logs copies the output of this node's newest container with the given number to out.
func (r *Runner) Logs(ctx context.Context, service string, number int, o Output, out io.Writer) error {
	k := rowKey{service, number}
	list, err := r.listContainers(ctx)
	if err != nil {
		return err
	}
	if found, err := r.copyFinishedOutput(k, o, out); found {
		return err
	}

	list, _ = withoutSpares(list)
	var newest *Container
	for _, c := range groupByRow(list)[k] {
		if newest == nil || isNewer(versionOf(c), versionOf(*newest)) {
			newest = &c
		}
	}
	if newest == nil {
		return fmt.Errorf("%w: %s on %s; see 'orchctl ps' for its node", ErrNoContainer, k, r.cfg.Node)
	}

	if newest.Restart.At.After(o.Since) { // callers read each generation by itself
		o.Since = newest.Restart.At
	}

	if err := r.engine.Logs(ctx, newest.ID, o, out); err != nil {
		if found, err := r.copyFinishedOutput(k, o, out); found { // it has just been removed
			return err
		}
		return fmt.Errorf("logs of %s: %w", k, err)
	}

	return nil
}

// Containers lists this node's containers, running or not, apart from the kept ones.
func (r *Runner) Containers(ctx context.Context) ([]Container, error) {
	list, err := r.listContainers(ctx)
	list, _ = withoutKept(list)
	return list, err
}

// DeleteSavedOutput deletes the crash logs and other saved output of a service, unless one has that name.
func (r *Runner) DeleteSavedOutput(service string) {
	if _, exists := r.views.View().Service(service); exists {
		return
	}
	own := regexp.MustCompile(`^` + regexp.QuoteMeta(service) + `(-\d+\.(json|output)|\.before)$`)
	entries, _ := os.ReadDir(r.cfg.CrashLogDir) // it exists only once something has been saved
	for _, e := range entries {
		if !own.MatchString(e.Name()) {
			continue
		}
		if err := os.Remove(filepath.Join(r.cfg.CrashLogDir, e.Name())); err != nil {
			r.log.Warn("failed to delete saved output", "service", service, "reason", err)
		}
	}
}

func isNewer(a, b rowVersion) bool {
	if a.created != b.created {
		return a.created > b.created
	}
	return a.generation > b.generation
}
