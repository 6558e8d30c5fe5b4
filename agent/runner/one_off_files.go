package runner

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"orch/agent/api"
	"orch/agent/runner/written"
	"orch/fsm"
)

// What a one-off container writes to a mount that keeps nothing is removed with it, although Compose would have kept
// it. The user is always told. Only uploads and databases fail the command, because a migration that has succeeded
// may well rewrite a generated file.

var errDataLost = fmt.Errorf("%w: the command succeeded, but the uploads or databases that it wrote were not saved: "+
	"mount a volume for them, or pass --discard-files if they do not matter", fsm.ErrVolumeConflict)

// lostFiles is what a one-off container has written to its mounts that keep nothing.
type lostFiles struct {
	paths   []api.WrittenPath
	hasData bool
	err     error // why paths may be incomplete
}

// listLostFiles lists the files of a one-off container that has exited.
func (r *Runner) listLostFiles(ctx context.Context, revision fsm.Revision, id string) lostFiles {
	listing := written.Listing{Mounts: revision.Marks.UnsavedMounts.List()}
	if r.cfg.FileFinder == nil || len(listing.Mounts) == 0 || r.views.View().IsPreview(revision.Spec.Project) {
		return lostFiles{}
	}

	ctx, cancel := context.WithTimeout(ctx, writtenListTimeout)
	defer cancel()

	found, err := r.cfg.FileFinder.LocateFiles(ctx, id)
	if err != nil {
		return lostFiles{err: err}
	}

	var lost lostFiles
	listing.Starts = written.OneOffStarts(found.Created)
	if err := r.listMounts(ctx, Container{ID: id}, found, &listing); !errors.Is(err, written.ErrEnough) {
		lost.err = err
	}

	// A path with only old files was unpacked, or an entrypoint has changed its owner. That is never an error.
	lost.hasData = listing.NewestData.After(found.Created)
	for _, p := range listing.Paths {
		if p.NewestTime.After(found.Created) || written.IsData(p) {
			lost.paths = append(lost.paths, p)
		}
	}
	return lost
}

// describe returns the warning for the user, or "". It quotes the names, which the container has chosen.
func (l lostFiles) describe() string {
	var lines []string
	if len(l.paths) > 0 {
		lines = append(lines, "warning: these files were removed with the container, because no volume holds them:")
	}

	for _, p := range l.paths {
		if p.Path == p.Newest && p.Files == 1 {
			lines = append(lines, fmt.Sprintf("  %q", p.Newest))
		} else {
			lines = append(lines, fmt.Sprintf("  %q and all else that was written to %q", p.Newest, p.Path))
		}
	}

	if len(l.paths) > 0 {
		lines = append(lines, mountAdvice(l.paths[0]))
	}
	if l.err != nil {
		lines = append(lines, fmt.Sprintf("warning: files that no volume holds may have been removed with the "+
			"container, and could not be listed: %v", l.err))
	}
	return strings.Join(lines, "\n")
}

// mountAdvice names the mount that would have kept a path. For a single file, it leaves the directory to the user,
// because a volume there could hide source code.
func mountAdvice(p api.WrittenPath) string {
	source, target := "./DIRECTORY", "/DIRECTORY"
	if p.Path != p.Newest {
		source, target = p.Source+strings.TrimPrefix(p.Path, p.Target), p.Path
	}

	return fmt.Sprintf("To keep such files, mount a directory without source code as a volume, apply, and run again:\n"+
		"  - {type: bind, source: %q, target: %q, x-orch: {as: volume}}\n"+
		"If they never matter, set 'x-orch: {as: copy}' on the mount of %q.", source, target, p.Target)
}
