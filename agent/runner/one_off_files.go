package runner

import (
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/agent/runner/engine"
	"orch/agent/runner/written"
	"orch/fsm"
	"orch/fsm/appspec"
)

// What a one-off container writes to a mount that keeps nothing would be on the user's machine under Compose. So the
// container is kept, and the user is told how to copy the files. Only uploads and databases fail the command, because
// the service needs them, while a migration that has succeeded may well rewrite a generated file.

// maxKeptOneOffs limits the one-off containers that a node keeps for a service. Concurrent commands may exceed it.
const maxKeptOneOffs = 20

var errDataLost = fmt.Errorf("%w: the command succeeded, but the uploads or databases that it wrote are in no volume: "+
	"mount a volume for them, or pass --discard-files if they do not matter", fsm.ErrVolumeConflict)

// lostFiles is what a one-off container has written to its mounts that keep nothing.
type lostFiles struct {
	paths   []api.WrittenPath
	hasData bool
	hasMore bool  // the listing has reached its limit
	err     error // why paths may be incomplete
	isKept  bool
}

// oneOffMounts returns the mounts to check in a one-off container.
func (r *Runner) oneOffMounts(revision fsm.Revision) []appspec.UnsavedMount {
	if r.cfg.FileFinder == nil || r.views.View().IsPreview(revision.Spec.Project) {
		return nil
	}

	// Under Compose, a one-off container has its own anonymous volumes, which the service never sees.
	return slices.DeleteFunc(revision.Marks.UnsavedMounts.List(), appspec.UnsavedMount.IsAnonymous)
}

// checkRoomForOneOff refuses a command if the node cannot keep another container for it.
func (r *Runner) checkRoomForOneOff(ctx context.Context, revision fsm.Revision, command OneOffCommand) error {
	if command.DiscardsFiles || len(r.oneOffMounts(revision)) == 0 {
		return nil
	}

	kept, err := r.KeptContainers(ctx, revision.Spec.Name)
	if err != nil {
		return err
	}

	kept = slices.DeleteFunc(kept, func(c KeptContainer) bool { return !isOneOff(c.Container) })
	if len(kept) < maxKeptOneOffs {
		return nil
	}

	return fmt.Errorf("%w: the command was not started, because %s already keeps %d containers in which 'orchctl run' "+
		"may have written files, each for 7 days: pass --discard-files to keep none for this command, as suits a "+
		"test suite; 'orchctl events %s' names them for 'orchctl cp --previous'",
		fsm.ErrLimit, r.cfg.Node, len(kept), revision.Spec.Name)
}

// listKeptOneOff fills a listing with what the command of a kept one-off container has reported.
func (r *Runner) listKeptOneOff(ctx context.Context, v *fsm.State, c Container, listing *written.Listing) error {
	sv, _ := v.Service(c.Labels[LabelService])
	listing.Mounts = r.oneOffMounts(revisionOfContainer(sv, c))

	lost := r.listLostFiles(ctx, c, *listing)
	listing.Paths = lost.paths
	if errors.Is(lost.err, engine.ErrNotFound) {
		return nil
	}
	return lost.err
}

// listLostFiles lists the files of a one-off container that has exited.
func (r *Runner) listLostFiles(ctx context.Context, c Container, listing written.Listing) lostFiles {
	if len(listing.Mounts) == 0 {
		return lostFiles{}
	}

	ctx, cancel := context.WithTimeout(ctx, writtenListTimeout)
	defer cancel()

	found, err := r.cfg.FileFinder.LocateFiles(ctx, c.ID)
	if err != nil {
		return lostFiles{err: err}
	}

	var lost lostFiles
	listing.Starts = written.OneOffStarts(found.Created)
	err = r.listMounts(ctx, c, found, &listing)
	lost.hasMore = errors.Is(err, written.ErrEnough)
	if !lost.hasMore {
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

// keepOneOff keeps a one-off container that has written files, or may have, and reports whether it is kept.
func (r *Runner) keepOneOff(ctx context.Context, c Container, lost lostFiles) bool {
	var o keepOptions
	switch {
	case len(lost.paths) > 0:
		o = keepOptions{reason: "'orchctl run' has written to " + lost.paths[0].Target}
	case lost.err != nil:
		o = keepOptions{reason: "the files of 'orchctl run' could not be listed"}
	default:
		return false
	}

	isWanted, err := r.shouldKeep(ctx, c, o)
	if err == nil && isWanted {
		err = r.markKept(ctx, c, o.reason)
	}
	if err != nil {
		r.log.Warn("failed to keep a one-off container", "container", c.Name, "reason", err)
	}
	return err == nil && isWanted
}

// describe returns the warning for the user, or "". It quotes the names, which the container has chosen.
func (l lostFiles) describe(k rowKey) string {
	fate := "were removed with the container"
	if l.isKept {
		fate = "are only in the container"
	}

	var lines, commands []string
	if len(l.paths) > 0 {
		lines = append(lines, "warning: these files "+fate+", because no volume holds them:")
	}

	for _, p := range l.paths {
		if p.Files == 1 {
			lines = append(lines, fmt.Sprintf("  %q", p.Newest))
		} else {
			lines = append(lines, fmt.Sprintf("  %q and all else that was written to %q", p.Newest, p.Path))
		}
		commands = append(commands, "  "+copyCommand(k, p))
	}

	if l.hasMore && len(l.paths) > 0 {
		lines = append(lines, "  and perhaps more")
	}
	if l.err != nil {
		lines = append(lines, fmt.Sprintf("warning: any files that no volume holds %s, and could not be listed: %v",
			fate, l.err))
		commands = append(commands, fmt.Sprintf("  orchctl cp --previous %s:PATH .", k))
	}

	if l.isKept {
		lines = append(lines, "The container is kept for 7 days. If you do not need such files, pass --discard-files.",
			"To copy them, run this in the directory of the Compose file:")
		lines = append(lines, slices.Compact(commands)...)
	}
	if len(l.paths) > 0 {
		lines = append(lines, mountAdvice(l.paths[0]))
	}
	return strings.Join(lines, "\n")
}

// copyCommand returns the command that copies a path from a kept one-off container. A single file goes where Compose
// would have written it. A directory also has the image's files, which must not overwrite the user's newer ones.
func copyCommand(k rowKey, p api.WrittenPath) string {
	apart := fmt.Sprintf("%s-%d-files", k.service, k.number)
	from, to := p.Path+"/.", apart+p.Path
	if p.Files == 1 {
		from, to = p.Newest, apart+p.Newest

		local := path.Join(p.Source, strings.TrimPrefix(p.Newest, p.Target))
		if filepath.IsLocal(local) && fsm.CommandArgument(local, "") != "" {
			to = local
		}
	}

	from = fsm.CommandArgument(k.String()+":"+from, "")
	if from == "" { // it cannot be pasted into a shell
		return fmt.Sprintf("orchctl cp --previous %s:PATH .", k)
	}

	command := fmt.Sprintf("orchctl cp --previous %s ./%s", from, to)
	if parent := path.Dir(to); parent != "." {
		return fmt.Sprintf("mkdir -p %s && %s", parent, command)
	}
	return command
}

// mountAdvice names the mount that would have kept a path. For a single file, it leaves the directory to the user,
// because a volume there could hide source code.
func mountAdvice(p api.WrittenPath) string {
	source, target := "./DIRECTORY", "/DIRECTORY"
	if p.Path != p.Newest {
		source, target = p.Source+strings.TrimPrefix(p.Path, p.Target), p.Path
	}

	return fmt.Sprintf("If the service needs such files, mount a directory without source code as a volume,\n"+
		"apply, and run again:\n"+
		"  - {type: bind, source: %q, target: %q, x-orch: {as: volume}}\n"+
		"If they never matter, set 'x-orch: {as: copy}' on the mount of %q.", source, target, p.Target)
}
