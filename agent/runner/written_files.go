package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/api"
	"orch/agent/runner/engine"
	"orch/agent/runner/written"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Under Compose, what a container writes to a bind mount stays on the host. Where the mount was left out or copied,
// it is only in the container. So commands ask for such files before they replace containers, and the node keeps a
// container that has any, whatever replaces it.

const (
	// writtenListTimeout limits a listing. One that reads the container's layer takes milliseconds.
	writtenListTimeout = 4 * time.Second
	// maxWrittenListings limits the containers that one request lists at once.
	maxWrittenListings = 4
	// maxChangedPaths limits the paths that the engine is asked about, each of which takes a request.
	maxChangedPaths = 2000
)

// FileFinder is an engine that can tell which files a container has written.
type FileFinder interface {
	LocateFiles(ctx context.Context, id string) (engine.FileLocations, error)
	// ChangedPaths and StatPath are slow, and only for a container whose layer this process cannot read.
	ChangedPaths(ctx context.Context, id string, visit func(path string) error) error
	StatPath(ctx context.Context, id, path string) (engine.PathInfo, error)
}

// checksWrittenFiles is false for a preview, whose data are disposable, and for a service that only starts and exits.
func checksWrittenFiles(v *fsm.State, sv fsm.Service) bool {
	return !sv.Spec.RunOnce && !v.IsPreview(sv.Spec.Project)
}

// revisionOfContainer returns the newest revision of a container's build, which its row may have left.
func revisionOfContainer(sv fsm.Service, c Container) fsm.Revision {
	build, _ := strconv.ParseUint(c.Labels[LabelRevision], 10, 64) // without it, the newest spec stands in
	if i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == build }); i >= 0 {
		build = sv.Revisions[i].Build
	}
	return sv.RevisionOf(fsm.Container{Build: build})
}

// isChecked reports whether a container may have files that count as lost when it is replaced.
func (r *Runner) isChecked(v *fsm.State, c Container) bool {
	sv, _ := v.Service(c.Labels[LabelService])
	hasRun := c.State != stateCreated && c.State != stateRemoving && c.State != stateDead
	isReplica := rowKeyOf(c).number > 0 && c.Labels[LabelTask] == ""
	if r.cfg.FileFinder == nil || !hasRun || !isReplica {
		return false
	}
	return hasService(v, c) && checksWrittenFiles(v, sv)
}

// hasUnknownMounts reports whether a container is from a Compose file that only 1.0.0 has applied, which did not
// record the mounts to check.
func (r *Runner) hasUnknownMounts(v *fsm.State, c Container) bool {
	if v.AtLevel() < fsm.SafeDefaultsLevel || !r.isChecked(v, c) {
		return false
	}

	sv, _ := v.Service(c.Labels[LabelService])
	return revisionOfContainer(sv, c).Marks.Compose && !sv.Newest().Marks.SafeDefaults
}

// unsavedMountsOf returns the mounts to check in a container: those that a request names, and those of its service.
// The newest revision has them if 1.0.0 has applied the container's own.
func (r *Runner) unsavedMountsOf(v *fsm.State, c Container, q api.WrittenFilesQuery) []appspec.UnsavedMount {
	if !r.isChecked(v, c) {
		return nil
	}

	sv, _ := v.Service(c.Labels[LabelService])
	own := revisionOfContainer(sv, c)
	mounts := (q.Mounts + "\n" + sv.Newest().Marks.UnsavedMounts + own.Marks.UnsavedMounts).List()
	if !own.Marks.HasUnknownMounts() || v.AtLevel() < fsm.SafeDefaultsLevel {
		return mounts
	}
	return withFormerMounts(mounts, own.Spec, slices.Concat(q.Covered, volumeTargets(v, sv.Name)))
}

// withFormerMounts adds the targets at which a container of 1.0.0 may have had an anonymous volume. If the first apply
// mounts something else there, no revision records that volume.
func withFormerMounts(mounts []appspec.UnsavedMount, own appspec.Spec, targets []string) []appspec.UnsavedMount {
	for _, target := range targets {
		target = path.Clean("/" + target) // a request may name anything
		isListed := slices.ContainsFunc(mounts, func(m appspec.UnsavedMount) bool {
			return strings.HasPrefix(target+"/", m.Target+"/")
		})
		isSaved := slices.ContainsFunc(own.Volumes, func(v appspec.Volume) bool { return v.Target == target })
		if target != "/" && !isListed && !isSaved {
			mounts = append(mounts, appspec.UnsavedMount{Target: target})
		}
	}
	return mounts
}

// WrittenFiles lists what this node's containers of a service have written to their mounts that keep nothing.
func (r *Runner) WrittenFiles(ctx context.Context, q api.WrittenFilesQuery) (all api.WrittenFiles, err error) {
	ctx, cancel := context.WithTimeout(ctx, writtenListTimeout)
	defer cancel()

	labels := r.nodeLabels()
	labels[LabelService] = q.Service
	containers, err := r.engine.List(ctx, labels)
	if err != nil {
		return all, fmt.Errorf("list containers: %w", err)
	}

	v := r.views.View()
	containers, kept := withoutKept(containers)
	if q.WithKept {
		containers = append(containers, planKept(v, kept, time.Now()).stay...)
	}

	listings := make([]written.Listing, len(containers))
	errs := make([]error, len(containers))

	var lists errgroup.Group
	lists.SetLimit(maxWrittenListings)
	for i, c := range containers {
		listings[i] = written.Listing{Mounts: r.unsavedMountsOf(v, c, q), Covered: q.Covered}
		if c.IsKept() {
			listings[i].Covered = volumeTargets(v, q.Service)
		}
		if c.IsKept() && isOneOff(c) {
			lists.Go(func() error { errs[i] = r.listKeptOneOff(ctx, v, c, &listings[i]); return nil })
		} else if len(listings[i].Mounts) > 0 {
			lists.Go(func() error { errs[i] = r.listWritten(ctx, v, c, &listings[i]); return nil })
		}
	}
	lists.Wait()

	for i, c := range containers {
		for _, p := range listings[i].Paths {
			p.Number, p.Kept = keptKeyOf(c).number, c.IsKept()
			p.OneOff = isOneOff(c)
			isInVolumeNow := p.Kept && p.Covered
			if !isInVolumeNow {
				all.Paths = append(all.Paths, p)
			}
		}
		if errs[i] != nil {
			all.Unchecked = append(all.Unchecked, fmt.Sprintf("%s on %s: %v", keptKeyOf(c), r.cfg.Node, errs[i]))
		}
	}
	return all, nil
}

// volumeTargets returns the paths at which a service mounts volumes.
func volumeTargets(v *fsm.State, service string) (targets []string) {
	sv, _ := v.Service(service)
	for _, volume := range sv.Spec.Volumes {
		targets = append(targets, volume.Target)
	}
	return targets
}

// listWritten fills a listing of a container. After an error, the listing may lack files.
func (r *Runner) listWritten(ctx context.Context, v *fsm.State, c Container, listing *written.Listing) error {
	sv, _ := v.Service(c.Labels[LabelService])
	revision, record := revisionOfContainer(sv, c), r.readStartRecord(c.ID)

	row, hasRow := v.Container(sv.Name, rowKeyOf(c).number)
	isFirstStart := hasRow && row.Created == versionOf(c).created && row.Build == revision.Build && !row.Proven
	if isFirstStart && record.FirstHealthy.IsZero() {
		return nil
	}

	found, err := r.cfg.FileFinder.LocateFiles(ctx, c.ID)
	if err == nil {
		found.Layer = cmp.Or(found.Layer, record.Layer)
		listing.Starts = record.starts(found, revision.Spec)
		err = r.listMounts(ctx, c, found, listing)
	}

	if errors.Is(err, written.ErrEnough) || errors.Is(err, engine.ErrNotFound) {
		return nil
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("the listing took more than %s", writtenListTimeout)
	}
	return err
}

// listMounts reads a copy where this node has put it, and source code in the container's layer. The layer has no
// unchanged file, so the size of the image does not matter.
func (r *Runner) listMounts(ctx context.Context, c Container, found engine.FileLocations, l *written.Listing) error {
	var err error
	canReadLayer := isReadableDir(found.Layer)
	needsEngine := false

	for _, m := range l.Mounts {
		source, isMounted := found.Binds[m.Target]
		name, inFilesDir := strings.CutPrefix(source, r.cfg.FilesDir+string(filepath.Separator))
		switch {
		case inFilesDir && c.IsKept(): // the directory may have made way for that of a new container
			_, inDir, _ := strings.Cut(name, string(filepath.Separator))
			err = errors.Join(err, l.Walk(ctx, r.cfg.FilesDir, filepath.Join(r.keptFilesName(c), inDir), m.Target))
		case inFilesDir:
			err = errors.Join(err, l.Walk(ctx, r.cfg.FilesDir, name, m.Target))
		case isMounted: // a volume
			continue
		case canReadLayer:
			err = errors.Join(err, l.Walk(ctx, found.Layer, m.Target, m.Target))
		default:
			needsEngine = true
		}

		if errors.Is(err, written.ErrEnough) {
			return err
		}
	}

	if needsEngine {
		err = errors.Join(err, r.listThroughEngine(ctx, c, l))
	}
	return err
}

func isReadableDir(dir string) bool {
	f, err := os.Open(dir)
	return err == nil && f.Close() == nil
}

// listThroughEngine is for a node that lacks root, or whose engine has no layers or runs in a virtual machine.
func (r *Runner) listThroughEngine(ctx context.Context, c Container, l *written.Listing) error {
	var paths []string
	listErr := r.cfg.FileFinder.ChangedPaths(ctx, c.ID, func(path string) error {
		if len(paths) == maxChangedPaths {
			return fmt.Errorf("it has changed more than %d files", maxChangedPaths)
		}
		if l.MayList(path) {
			paths = append(paths, path)
		}
		return nil
	})

	for _, path := range paths {
		info, err := r.cfg.FileFinder.StatPath(ctx, c.ID, path)
		if errors.Is(err, engine.ErrNotFound) || (err == nil && !info.Mode.IsRegular()) {
			continue
		}
		if err != nil {
			return err
		}

		file := written.File{Path: path, Size: info.Size, Modified: info.Modified, Changed: info.Modified}
		if err := l.Add(file); err != nil {
			return err
		}
	}
	return listErr
}

// killOrKeep is r.kill for a container that is replaced. It keeps one that has written files, or may have.
func (r *Runner) killOrKeep(ctx context.Context, c Container) error {
	v := r.views.View()
	listing := written.Listing{Mounts: r.unsavedMountsOf(v, c, api.WrittenFilesQuery{}), StopAtFirst: true}
	hasMounts := len(listing.Mounts) > 0

	var listErr error
	if hasMounts {
		listCtx, cancel := context.WithTimeout(ctx, writtenListTimeout)
		defer cancel()

		listErr = r.listWritten(listCtx, v, c, &listing)
		if err := ctx.Err(); err != nil {
			return err
		}
	}

	// A container that only may have files must not push out a kept one.
	var o keepOptions
	switch {
	case len(listing.Paths) > 0: // every role reads events, so they do not name files
		o = keepOptions{reason: "it has written to " + listing.Paths[0].Target}
	case listErr != nil:
		r.log.Warn("failed to list the files of a container", "container", c.Name, "reason", listErr)
		o = keepOptions{reason: "its files could not be listed", unlessOneIsKept: true}
	case listing.HasDoubtfulFiles:
		o = keepOptions{reason: "the files that a start has written may hold data", unlessOneIsKept: true}
	case r.isReplacedByRepair(v, c):
		o = keepOptions{reason: "a repair has replaced it", unlessOneIsKept: hasMounts || r.hasUnknownMounts(v, c)}
	case r.hasUnknownMounts(v, c):
		o = keepOptions{reason: "its files cannot be checked before the next 'orchctl apply'", unlessOneIsKept: true}
	default:
		return r.kill(ctx, c)
	}

	_, err := r.keep(ctx, c, o)
	return err
}

// stopOrKeep is like killOrKeep for r.stop. A container may write until it has exited.
func (r *Runner) stopOrKeep(ctx context.Context, c Container, grace time.Duration) (killed bool, err error) {
	v := r.views.View()
	hasMounts := len(r.unsavedMountsOf(v, c, api.WrittenFilesQuery{})) > 0
	mayBeKept := r.isReplacedByRepair(v, c) || r.hasUnknownMounts(v, c) || hasMounts
	if r.cfg.KeptStore == nil || !mayBeKept {
		return r.stop(ctx, c, grace)
	}

	if killed, err = r.stopWithoutRemoving(ctx, c, grace); err != nil {
		return false, err
	}
	return killed, r.killOrKeep(ctx, c)
}
