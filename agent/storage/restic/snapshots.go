package restic

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ErrNoBackup means that no backup, or more than one, fits a selection.
var ErrNoBackup = errors.New("no such backup")

// ShortID is the length of the IDs that restic shows.
const ShortID = 8

// Snapshot is one backup of a volume.
type Snapshot struct {
	ID string
	// Key is the volume's key, and the name of the only directory in the snapshot.
	Key string
	// Cluster and Series identify the volume among all that have had that key.
	Cluster string
	Series  uint64
	// Copy is the ID of the standby copy. It increases within a series.
	Copy uint64
	// At is the time of the data.
	At    time.Time
	Bytes int64
	// Dump is true if the directory holds the output of a dump command.
	Dump bool
	// Project and NameInFile say whose volume it is, for a reader who has only the repository. They
	// are empty for a volume without a project, and in the backups of earlier releases.
	Project, NameInFile string
	// Checkpoint is the ID of the checkpoint that it belongs to, or 0 for an ordinary backup. BeforeRestore
	// marks the checkpoint that a rollback with data took.
	Checkpoint    uint64
	BeforeRestore bool
	// Deployment is the number of the project's deployment that the data are from, and DeploymentIndex its index in
	// the cluster's log. With BeforeRestore, they are those of the rollback. Earlier releases store neither.
	Deployment, DeploymentIndex uint64
}

// SameVolume reports whether both are backups of one volume, and not merely of one name.
func (s Snapshot) SameVolume(other Snapshot) bool {
	return s.Key == other.Key && s.Cluster == other.Cluster && s.Series == other.Series
}

// tags are stored in repositories, so their names and meanings never change.
func (s Snapshot) tags() string {
	tags := fmt.Sprintf("volume=%s,cluster=%s,series=%d,copy=%d,bytes=%d", s.Key, s.Cluster, s.Series, s.Copy, s.Bytes)
	if s.Dump {
		tags += ",dump"
	}
	if s.Project != "" {
		tags += fmt.Sprintf(",project=%s,name=%s", s.Project, s.NameInFile)
	}
	if s.Checkpoint != 0 {
		tags += fmt.Sprintf(",checkpoint=%d", s.Checkpoint)
	}
	if s.BeforeRestore {
		tags += ",before-restore"
	}
	if s.Deployment != 0 {
		tags += fmt.Sprintf(",deployment=%d,deployment-index=%d", s.Deployment, s.DeploymentIndex)
	}
	return tags
}

// parseSnapshots returns the backups of a key, or of all keys for "", newest first. It skips snapshots
// that lack our tags.
func parseSnapshots(text []byte, key string) ([]Snapshot, error) {
	var entries []struct {
		ID   string
		Time time.Time
		Tags []string
	}
	if err := json.Unmarshal(text, &entries); err != nil {
		return nil, fmt.Errorf("parse the output of restic snapshots: %w", err)
	}

	var list []Snapshot
	for _, entry := range entries {
		s := Snapshot{ID: entry.ID, At: entry.Time.UTC()}
		for _, tag := range entry.Tags {
			switch name, value, _ := strings.Cut(tag, "="); name {
			case "volume":
				s.Key = value
			case "cluster":
				s.Cluster = value
			case "series":
				s.Series, _ = strconv.ParseUint(value, 10, 64)
			case "copy":
				s.Copy, _ = strconv.ParseUint(value, 10, 64)
			case "bytes":
				s.Bytes, _ = strconv.ParseInt(value, 10, 64)
			case "project":
				s.Project = value
			case "name":
				s.NameInFile = value
			case "dump":
				s.Dump = true
			case "checkpoint":
				s.Checkpoint, _ = strconv.ParseUint(value, 10, 64)
			case "before-restore":
				s.BeforeRestore = true
			case "deployment":
				s.Deployment, _ = strconv.ParseUint(value, 10, 64)
			case "deployment-index":
				s.DeploymentIndex, _ = strconv.ParseUint(value, 10, 64)
			}
		}

		isWanted := key == "" || s.Key == key
		if isWanted && s.hasRequiredTags() && len(s.ID) >= ShortID {
			list = append(list, s)
		}
	}

	slices.SortFunc(list, func(a, b Snapshot) int {
		return cmp.Or(b.At.Compare(a.At), cmp.Compare(b.Copy, a.Copy), cmp.Compare(a.ID, b.ID))
	})

	return list, nil
}

// List returns the backups of every volume that has had that key, in any cluster, newest first. It
// works while the repository is locked.
func (r Repository) List(ctx context.Context, key string) ([]Snapshot, error) {
	inventory, err := r.Inventory(ctx, key)
	return inventory.Backups, err
}

// Select returns the backup of a List whose ID starts with id. An empty id selects the newest, but
// only among the backups of one volume: those of a new, empty volume must not hide an earlier one's.
func Select(list []Snapshot, id string) (Snapshot, error) {
	found := slices.DeleteFunc(slices.Clone(list), func(s Snapshot) bool { return !strings.HasPrefix(s.ID, id) })
	switch {
	case len(list) == 0:
		return Snapshot{}, fmt.Errorf("%w: the repository has none under that name; a replica's volume needs its number, as in db.2", ErrNoBackup)
	case len(found) == 0:
		return Snapshot{}, fmt.Errorf("%w: %.80q; run 'orchctl volume backups %s' to list them", ErrNoBackup, id, list[0].Key)
	case id != "" && len(found) > 1:
		return Snapshot{}, fmt.Errorf("%w: %d IDs start with %q; give more of the ID", ErrNoBackup, len(found), id)
	case slices.ContainsFunc(found, func(s Snapshot) bool { return !s.SameVolume(found[0]) }):
		return Snapshot{}, fmt.Errorf("%w: several clusters or volumes have stored backups as %s; run 'orchctl volume backups %[2]s', and choose one with --from ID",
			ErrNoBackup, found[0].Key)
	}
	return found[0], nil
}

// hasRequiredTags reports whether the snapshot has the tags that every backup of orch has.
func (s Snapshot) hasRequiredTags() bool {
	return s.Key != "" && s.Cluster != "" && s.Series != 0 && s.Copy != 0
}
