package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// StoredSnapshot is a backup or a checkpoint of one volume in the repository.
type StoredSnapshot struct {
	ID, Key string
	At      time.Time // of the data
	Bytes   int64
	Dump    bool
	// Current is false if it is of another cluster's volume, or of a removed one.
	Current bool
	// Checkpoint is 0 for an ordinary backup. SetAside marks the data that a rollback has replaced.
	Checkpoint uint64
	SetAside   bool
	// Unreported marks a backup after the last one that was reported as stored. It may be incomplete.
	Unreported bool
}

func (s StoredSnapshot) volume() string { return fsm.VolumeRecord{Key: s.Key}.Name() }

// name returns what --from takes.
func (s StoredSnapshot) name() string {
	if s.Checkpoint != 0 {
		return fsm.CheckpointName(s.Checkpoint)
	}
	return fmt.Sprintf("%.8s", s.ID)
}

// belongsTo reports whether the snapshot has a project's data. Its key proves nothing, because another project
// may have had a volume of that name.
func (s StoredSnapshot) belongsTo(v *fsm.State, h fsm.ProjectHistory) bool {
	if _, kept := h.Checkpoint(s.Checkpoint); kept { // an upload that was not reported may be incomplete
		return h.HasSnapshot(s.Key, s.ID)
	}
	owner, _ := v.VolumeOwner(s.volume())
	return s.Current && owner == h.Project
}

// backupChoice is the data that --from or --at means. Its lists begin with the newest snapshot.
type backupChoice struct {
	// named are those whose own ID --from gives. They come before the other replicas of their checkpoint.
	named []StoredSnapshot
	// requested are the snapshots of --from, or else all up to the time.
	requested []StoredSnapshot
	// earlier are all up to the time, for the volumes that --from does not have.
	earlier []StoredSnapshot
	until   time.Time // zero for now
}

func chooseBackups(v *fsm.State, o OpenOptions) (c backupChoice, err error) {
	h := v.History(o.Parent)
	own := slices.DeleteFunc(slices.Clone(o.Snapshots), func(s StoredSnapshot) bool { return !s.belongsTo(v, h) })
	slices.SortStableFunc(own, func(a, b StoredSnapshot) int { return b.At.Compare(a.At) })
	c.until = o.At
	if o.From != "" {
		if c.requested, err = namedSnapshots(own, o); err != nil {
			return c, err
		}
		c.until = c.requested[0].At
		c.named = slices.DeleteFunc(slices.Clone(c.requested), func(s StoredSnapshot) bool {
			return !strings.HasPrefix(s.ID, o.From)
		})
	}

	c.earlier = slices.DeleteFunc(own, func(s StoredSnapshot) bool {
		return s.SetAside || s.Unreported || (!c.until.IsZero() && s.At.After(c.until))
	})

	if o.From == "" {
		c.requested = c.earlier
	}

	return c, nil
}

// namedSnapshots returns the backup of --from, or all snapshots of its checkpoint.
func namedSnapshots(own []StoredSnapshot, o OpenOptions) ([]StoredSnapshot, error) {
	var name string
	for _, s := range own {
		if s.name() != o.From && !strings.HasPrefix(s.ID, o.From) {
			continue
		}
		if name != "" && name != s.name() {
			return nil, fmt.Errorf("%w: --from %q: several IDs start with that: give more of it", ErrBadRequest, o.From)
		}
		name = s.name()
	}
	if name == "" {
		return nil, fmt.Errorf("%w: --from %.80q: project %s has no such backup or checkpoint: choose one from "+
			"'orchctl volume backups VOLUME'; a standby copy, or a backup of another cluster or of a removed volume, "+
			"needs '%s'",
			ErrBadRequest, o.From, o.Parent, restoreAsCommand("VOLUME", "ID"))
	}
	return slices.DeleteFunc(slices.Clone(own), func(s StoredSnapshot) bool { return s.name() != name }), nil
}

func restoreAsCommand(key, from string) string {
	return fmt.Sprintf("orchctl volume restore %s --from %s --as NEW", key, from)
}

// newestOf returns the newest snapshot of a volume. Among replicas it prefers the first, as a rehearsal does.
func newestOf(list []StoredSnapshot, volume appspec.Volume) (StoredSnapshot, bool) {
	i := slices.IndexFunc(list, func(s StoredSnapshot) bool { return s.Key == volume.Key(1) || s.Key == volume.Name })
	if i < 0 {
		i = slices.IndexFunc(list, func(s StoredSnapshot) bool { return s.volume() == volume.Name })
	}
	if i < 0 || declaresPerNode(volume) {
		return StoredSnapshot{}, false
	}
	return list[i], true
}

// snapshotOf returns what a volume is restored from.
func (c backupChoice) snapshotOf(volume appspec.Volume) (StoredSnapshot, bool) {
	for _, list := range [][]StoredSnapshot{c.named, c.requested, c.earlier} {
		if s, found := newestOf(list, volume); found {
			return s, true
		}
	}
	return StoredSnapshot{}, false
}

// otherReplicas returns the newest requested snapshot of each replica that is not the chosen one.
func (c backupChoice) otherReplicas(chosen StoredSnapshot) (others []StoredSnapshot) {
	seen := map[string]bool{chosen.Key: true}
	for _, s := range c.requested {
		if s.volume() == chosen.volume() && !seen[s.Key] {
			seen[s.Key] = true
			others = append(others, s)
		}
	}
	return others
}

// isRequested reports whether the user has asked for the files of a volume.
func (c backupChoice) isRequested(volume appspec.Volume) bool {
	s, found := newestOf(c.requested, volume)
	return found && !s.Dump
}

// describeLimit completes "has no backup".
func (c backupChoice) describeLimit() string {
	if c.until.IsZero() {
		return ""
	}
	return " up to " + c.until.UTC().Format(time.RFC3339)
}

// pastRevision is the last revision before a snapshot that has not failed.
type pastRevision struct {
	fsm.Revision
	// failed is the number of a later one that may have run then, or 0.
	failed uint64
}

// revisionOf returns the revision that ran when a service's data were copied, if it is kept.
func (c backupChoice) revisionOf(h fsm.ProjectHistory, sv fsm.Service) (pastRevision, bool) {
	if len(c.requested) == 0 {
		return pastRevision{}, false
	}
	revision, kept := revisionAt(h, sv, c.requested[0])
	// Its own volumes may have been copied earlier than the project's last one.
	var newest StoredSnapshot
	for _, volume := range revision.Spec.Volumes {
		if s, _ := c.snapshotOf(volume); s.At.After(newest.At) {
			newest = s
		}
	}
	if newest.ID == "" {
		return revision, kept
	}
	return revisionAt(h, sv, newest)
}

// revisionAt returns the last revision before a snapshot that has not failed. kept is false if a later one may
// have run then, and has been dropped.
func revisionAt(h fsm.ProjectHistory, sv fsm.Service, s StoredSnapshot) (past pastRevision, kept bool) {
	checkpoint, _ := h.Checkpoint(s.Checkpoint)
	at := max(s.At.UnixMilli(), checkpoint.At) // the repository has only whole seconds
	for i, r := range slices.Backward(sv.Revisions) {
		if r.At > at {
			continue
		}
		if r.Outcome == fsm.Failed {
			past.failed = max(past.failed, r.Number)
			continue
		}

		past.Revision = r
		hasNoGap := i+1 == len(sv.Revisions) || sv.Revisions[i+1].Number == r.Number+1
		return past, hasNoGap || slices.ContainsFunc(h.Deployments, func(d fsm.Deployment) bool {
			deployed, _ := d.Service(sv.Name)
			return s.Checkpoint != 0 && d.NextCheckpoint == s.Checkpoint && deployed.Revision == r.Number
		})
	}

	return pastRevision{}, false
}
