package volumedir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// Reconcile makes the directory match the state: it deletes the volumes that are marked for
// removal, opens the volumes of this node, and sets aside those that have moved to another one. It
// continues after an error, and returns all errors. Missing data are not an error here; List shows
// them.
func (s Store) Reconcile(v *fsm.State) error {
	var errs []error
	for _, dir := range v.Directories {
		if dir.Node == s.Node && dir.Remove != 0 {
			errs = append(errs, s.withLock(func() error { return s.remove(v.ClusterID, dir) }))
		}
	}
	for _, r := range v.Volumes {
		switch {
		case r.Node == s.Node && r.State != fsm.VolumeReady && (r.State != fsm.VolumeNew || dirExists(s.Path(r.Key))):
			if err := s.Open(v, r); !errors.Is(err, ErrMissing) && !errors.Is(err, ErrNotYet) {
				errs = append(errs, err)
			}
		case r.State == fsm.VolumeReady && s.mayHaveOldCopy(v, r):
			errs = append(errs, s.withLock(func() error { return s.release(v.ClusterID, r) }))
		}
	}
	return errors.Join(errs...)
}

// remove sets a directory aside for Sweep to delete. The marker then has the index of the removal
// command, so that a node which shares the directory and applies that command late keeps a newer
// volume.
func (s Store) remove(cluster string, dir fsm.VolumeDirectory) error {
	epoch, err := s.readEpoch(cluster, dir.Key)
	if err != nil || epoch >= dir.Remove {
		return err
	}
	if dirExists(s.Path(dir.Key)) {
		if err := s.setAside(dir.Key, deleteNow); err != nil {
			return fmt.Errorf("remove volume %s: %w", dir.Key, err)
		}
	}
	return s.writeMarker(cluster, dir.Key, dir.Remove)
}

// mayHaveOldCopy reports whether this node has a directory for a volume whose data were replaced
// and are now elsewhere.
func (s Store) mayHaveOldCopy(v *fsm.State, r fsm.VolumeRecord) bool {
	wasReplaced := r.Replaces != 0 || r.LostEpoch != 0
	return wasReplaced && !v.SameLocation(r.Node, s.Node) && dirExists(s.Path(r.Key))
}

// release sets aside the directory that a move, an import or a restore has replaced.
func (s Store) release(cluster string, r fsm.VolumeRecord) error {
	epoch, err := s.readEpoch(cluster, r.Key)
	if err != nil || epoch == 0 {
		return err
	}
	isSuperseded := epoch == r.Replaces || epoch <= r.LostEpoch
	if !isSuperseded {
		return nil
	}
	if err := s.setAside(r.Key, expiryOf(r, epoch)); err != nil {
		return fmt.Errorf("set the old copy of volume %s aside: %w", r.Key, err)
	}
	return nil
}

// expiryOf returns how long to keep a directory of that epoch which is no longer the volume's. It
// is kept forever if it only has the volume's name, or may have writes that a restore has left out.
func expiryOf(r fsm.VolumeRecord, epoch uint64) expiry {
	if epoch == r.Replaces && epoch > r.LostEpoch {
		return keepOneDay
	}
	return keepForever
}

// List returns the volumes in the directory, sorted by key.
func (s Store) List(cluster string) ([]fsm.FoundDirectory, error) {
	return s.list(cluster, nil)
}

// list does not look into the directories that are known.
func (s Store) list(cluster string, known map[string]fsm.FoundDirectory) ([]fsm.FoundDirectory, error) {
	entries, err := os.ReadDir(s.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	var found []fsm.FoundDirectory
	for _, e := range entries {
		if f, ok := known[e.Name()]; ok {
			found = append(found, f)
			continue
		}
		if _, _, ok := appspec.ParseVolumeKey(e.Name()); !ok || !dirExists(s.Path(e.Name())) {
			continue
		}

		epoch, err := s.readEpoch(cluster, e.Name())
		if err != nil {
			return nil, err
		}
		found = append(found, fsm.FoundDirectory{Key: e.Name(), Empty: isEmpty(s.Path(e.Name())), Epoch: epoch})
	}

	return found, nil
}

// Report returns the command that reports the directory's content to the cluster, and whether that
// command would change the state.
func (s Store) Report(v *fsm.State) (report fsm.ReportVolumes, changed bool, err error) {
	known := map[string]fsm.FoundDirectory{} // nothing writes to the volumes of a sleeping preview
	for _, dir := range v.Directories {
		r, _ := v.Volume(dir.Key)
		isCurrentCopy := dir.Node == s.Node && r.Node == s.Node && dir.Epoch == r.Epoch
		keepsData := dir.Remove == 0 && !dir.Empty
		if isCurrentCopy && keepsData && v.VolumeSleeps(r) {
			known[dir.Key] = fsm.FoundDirectory{Key: dir.Key, Epoch: dir.Epoch}
		}
	}

	found, err := s.list(v.ClusterID, known)
	if err != nil {
		return report, false, err
	}

	for i, f := range found {
		r, _ := v.Volume(f.Key)
		if _, sleeps := known[f.Key]; !sleeps && r.Node == s.Node {
			if found[i].Outdated, err = s.outdatedCount(v.ClusterID, r); err != nil {
				return report, false, err
			}
		}
		if r.Node == s.Node && r.Scope() == appspec.ScopeReplica && v.AtLevel() >= fsm.BackupLevel {
			found[i].Written = !v.ReplicaHadData(f.Key) && s.HasData(f.Key)
		}
	}

	report = fsm.ReportVolumes{Node: s.Node, Seen: v.Applied, Directories: found}
	next, _, err := fsm.Apply(v, v.Applied+1, v.Term, v.Stamp, report)
	return report, err == nil && next.Changed != v.Changed, err
}

// isStagingInUse reports whether the state still needs what is staged under a name.
func isStagingInUse(v *fsm.State, incoming string) bool {
	restoring := slices.ContainsFunc(v.Restores, func(r fsm.VolumeRestore) bool { return r.Active() && r.Incoming() == incoming })
	copying := slices.ContainsFunc(v.Backups, func(b fsm.BackupRecord) bool { return b.Run.Of != "" && b.Run.Incoming() == incoming })
	return restoring || copying || slices.ContainsFunc(v.Volumes, func(r fsm.VolumeRecord) bool {
		moving := r.Moving() && r.Move.Incoming() == incoming
		arriving := r.Incoming == incoming && r.State != fsm.VolumeReady
		return moving || arriving
	})
}
