package restic

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// snapshotHost is the same on every node, so that restic finds the previous snapshot of a path.
	snapshotHost = "orch"
	// maxForget limits the IDs in one command line.
	maxForget = 1000
)

// ID opens the repository and returns its ID.
func (r Repository) ID(ctx context.Context) (string, error) {
	text, err := r.query(ctx, "cat", "config", "--no-lock", "--quiet")
	if err != nil {
		return "", err
	}
	var config struct{ ID string }
	if err := json.Unmarshal(text, &config); err != nil || config.ID == "" {
		return "", fmt.Errorf("restic cat config printed %.80q, which has no ID", text)
	}
	return config.ID, nil
}

// Init creates the repository. Call it only after ErrNoRepository: restic 0.14 overwrites a
// repository in a bucket if it fails to read it.
func (r Repository) Init(ctx context.Context) error {
	return r.run(ctx, invocation{args: []string{"init"}})
}

// Backup stores dir, whose name must be s.Key and which must not change meanwhile. It returns the
// first ShortID characters of the snapshot's ID.
func (r Repository) Backup(ctx context.Context, dir string, s Snapshot) (id string, err error) {
	if filepath.Base(dir) != s.Key {
		return "", fmt.Errorf("the directory %s is not named after volume %s", dir, s.Key)
	}

	var out tailBuffer
	// A backup of "." would lack the owner and mode of the top directory.
	in := invocation{dir: filepath.Dir(dir), stdout: &out, args: []string{
		"backup", "--json", "--quiet", "--cleanup-cache", "--host", snapshotHost, "--tag", s.tags(), "--time", s.At.UTC().Format(time.DateTime), "--", s.Key,
	}}

	// restic reads all snapshots to find the previous one. Without that, it reads every file instead.
	if err = r.runLocking(ctx, in); errors.Is(err, errUnreadable) {
		in.args = slices.Insert(in.args, 1, "--force")
		err = r.runLocking(ctx, in)
	}

	r.removeOwnStaleLocks(ctx)
	switch id = storedID(out.text); {
	case errors.Is(err, errIncomplete) && id != "": // restic has stored the other files
		if forgetErr := r.Forget(ctx, []string{id}); forgetErr != nil {
			return "", errors.Join(fmt.Errorf("do not restore the incomplete snapshot %s: %w; %w", id, err, forgetErr), r.markIncomplete(ctx, s.Key, id))
		}
		return "", err
	case err != nil:
		return "", err
	case id == "":
		return "", errors.New("restic backup reported no snapshot")
	}

	return id, nil
}

// storedID returns the short ID in the output of `restic backup --json`, or "".
func storedID(output []byte) (id string) {
	for line := range bytes.Lines(output) {
		var summary struct {
			ID string `json:"snapshot_id"`
		}
		if json.Unmarshal(line, &summary) == nil && len(summary.ID) >= ShortID {
			id = summary.ID[:ShortID]
		}
	}
	return id
}

// Expired returns the IDs of the backups to delete after the one with that ID was stored. policy
// gets the times of that volume's backups, newest first, and returns indexes. Backups of another
// volume or cluster, and of later copies, are never returned.
func Expired(list []Snapshot, storedID string, policy func([]time.Time) []int) (ids []string) {
	at := slices.IndexFunc(list, func(s Snapshot) bool { return strings.HasPrefix(s.ID, storedID) })
	if at < 0 {
		return nil
	}

	stored := list[at]
	candidates, times := []string{stored.ID}, []time.Time{stored.At}
	for _, s := range list {
		switch {
		case s.ID == stored.ID || !s.SameVolume(stored) || s.Copy > stored.Copy:
		case s.Copy == stored.Copy: // from an attempt that was not reported
			ids = append(ids, s.ID)
		default:
			candidates, times = append(candidates, s.ID), append(times, s.At)
		}
	}

	for _, i := range policy(times) {
		ids = append(ids, candidates[i])
	}

	return ids
}

// Forget deletes snapshots, and checks that they are gone. Their data stay until Prune.
func (r Repository) Forget(ctx context.Context, ids []string) error {
	if len(ids) == 0 {
		return nil
	}

	for chunk := range slices.Chunk(ids, maxForget) {
		// While restic retries, its lock blocks every backup.
		err := r.runLocking(ctx, invocation{args: append([]string{"forget", "--quiet"}, chunk...), maxRetries: maxQueryRetries})
		if errors.Is(err, ErrFull) && r.Location.IsDirectory() {
			err = r.removeSnapshotFiles(ctx, chunk)
		}
		if err != nil {
			return err
		}
	}

	// Before 0.19, restic exits with 0 even if it could not delete them.
	left, err := r.snapshotIDs(ctx, ids)
	if len(left) > 0 {
		return fmt.Errorf("restic forget did not delete snapshot %.8s; allow deleting files under snapshots/ in the repository", left[0])
	}

	return err
}

// SnapshotIDs returns the full IDs of all snapshots, readable or not. It works while the repository is locked.
func (r Repository) SnapshotIDs(ctx context.Context) ([]string, error) {
	return r.snapshotIDs(ctx, []string{""})
}

// snapshotIDs returns the full IDs of the snapshots, readable or not, that start with one of prefixes.
func (r Repository) snapshotIDs(ctx context.Context, prefixes []string) ([]string, error) {
	text, err := r.query(ctx, "list", "snapshots", "--no-lock", "--quiet")
	return slices.DeleteFunc(strings.Fields(string(text)), func(id string) bool {
		return !slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(id, prefix) })
	}), err
}

// Prune deletes the data that no snapshot uses. No backup can be made meanwhile.
func (r Repository) Prune(ctx context.Context) error {
	return r.runLocking(ctx, invocation{args: []string{"prune", "--quiet"}})
}
