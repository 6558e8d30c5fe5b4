package restic

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
)

// A marker is a snapshot with these tags, which says that a backup of a key lacks files. They are
// stored in repositories, so they never change.
const markerKeyTag, markerIDTag = "incomplete=", "snapshot="

var (
	// skippedSnapshot matches the warning of `restic snapshots`, which exits with 0 all the same.
	skippedSnapshot = regexp.MustCompile(`(?:could not load snapshot |Ignoring ")([0-9a-f]{8})[0-9a-f]*"?: (.*)`)
	damage          = regexp.MustCompile(`invalid data returned|ciphertext verification failed`)
	deletedFile     = regexp.MustCompile(`no such file or directory|does not exist`)
)

// Inventory is what a repository has under one key.
type Inventory struct {
	// Backups are those that can be read and are not marked as incomplete, newest first.
	Backups []Snapshot
	// Checkpoints are like Backups, which has none of them.
	Checkpoints []Snapshot
	// Leftovers are the IDs of incomplete snapshots, and of the markers of those that are gone.
	Leftovers []string
	// Streams are listed only for the whole repository.
	Streams []Stream
	// Damage is nil unless a snapshot cannot be read, which may be of any volume. It names the remedy.
	Damage error
}

// Inventory is like List, and also says what that leaves out. An empty key means the whole repository.
func (r Repository) Inventory(ctx context.Context, key string) (inventory Inventory, err error) {
	var out, warnings bytes.Buffer
	args := []string{"snapshots", "--json", "--no-lock"}
	if key != "" {
		args = append(args, "--tag", "volume="+key, "--tag", markerKeyTag+key)
	}
	if r.Location.IsDirectory() { // the cache would hide a damaged file, and saves little here
		args = append(args, "--no-cache")
	}

	err = repeatIfFileMissing(func() error {
		out.Reset()
		warnings.Reset()
		return r.run(ctx, invocation{args: args, stdout: &out, stderr: &warnings, maxRetries: maxQueryRetries})
	})
	if err != nil {
		return inventory, err
	}

	if _, reason, failed := strings.Cut(warnings.String(), "could not load snapshots: "); failed {
		return inventory, fmt.Errorf("restic snapshots: %.300s", strings.TrimSpace(reason))
	}
	if inventory, err = parseInventory(out.Bytes(), key); err != nil {
		return inventory, err
	}

	var damaged []string
	if damaged, inventory.Damage = skippedSnapshots(warnings.String()); len(damaged) > 0 {
		damaged, err = r.snapshotIDs(ctx, damaged)
	}
	if len(damaged) > 0 {
		inventory.Damage = r.damageError(damaged)
	}
	if inventory.Damage != nil { // a marker may belong to the snapshot that cannot be read
		inventory.Leftovers = nil
	}

	return inventory, err
}

// skippedSnapshots returns the short IDs of the damaged snapshots that restic has warned of, and why it
// has skipped another. That one may be good, so nobody must be told to delete it.
func skippedSnapshots(warnings string) (damaged []string, other error) {
	for _, match := range skippedSnapshot.FindAllStringSubmatch(warnings, -1) {
		switch id, reason := match[1], match[2]; {
		case damage.MatchString(reason):
			damaged = append(damaged, id)
		case !deletedFile.MatchString(reason): // without a lock, another node may just have deleted it
			other = fmt.Errorf("snapshot %s cannot be read: %.300s", id, reason)
		}
	}
	return damaged, other
}

// damageError leaves the deletion to the user, who may have another copy of the file. restic itself
// cannot delete it, and does not prune while it exists.
func (r Repository) damageError(ids []string) error {
	first := slices.Min(ids)
	what, command := fmt.Sprintf("snapshot %.8s is damaged", first), fmt.Sprintf("rm '%s/snapshots/%.8s'*", strings.ReplaceAll(r.Location.Address, "'", `'\''`), first)
	if r.Location.IsSFTP() {
		command = fmt.Sprintf("echo 'rm snapshots/%.8s*' | sftp '%s'", first, r.Location.Address)
	} else if u, err := url.Parse(strings.TrimPrefix(r.Location.Address, "s3:")); err == nil && !r.Location.IsDirectory() {
		command = fmt.Sprintf("aws s3 rm s3:/%s/snapshots/%s", u.Path, first)
		if u.Host != "s3.amazonaws.com" {
			command += " --endpoint-url " + u.Scheme + "://" + u.Host
		}
	}
	if len(ids) > 1 {
		what += fmt.Sprintf(", like %d more", len(ids)-1)
	}
	return fmt.Errorf("%s; delete it with: %s", what, command)
}

func parseInventory(text []byte, key string) (inventory Inventory, err error) {
	var entries []Stream
	if inventory.Backups, err = parseSnapshots(text, key); err == nil {
		err = json.Unmarshal(text, &entries)
	}

	all := slices.Clone(inventory.Backups)
	for _, marker := range entries {
		if len(marker.ID) >= ShortID && slices.ContainsFunc(marker.Tags, func(tag string) bool { return strings.HasPrefix(tag, streamTag) }) {
			inventory.Streams = append(inventory.Streams, marker)
		}
		if key != "" && !slices.Contains(marker.Tags, markerKeyTag+key) {
			continue
		}

		isMarked := func(s Snapshot) bool { return slices.Contains(marker.Tags, markerIDTag+s.ID[:ShortID]) }
		if i := slices.IndexFunc(all, isMarked); i >= 0 {
			inventory.Leftovers = append(inventory.Leftovers, all[i].ID)
		} else if slices.ContainsFunc(marker.Tags, func(tag string) bool { return strings.HasPrefix(tag, markerIDTag) }) {
			inventory.Leftovers = append(inventory.Leftovers, marker.ID)
		}
		inventory.Backups = slices.DeleteFunc(inventory.Backups, isMarked)
	}

	inventory.Checkpoints = slices.DeleteFunc(slices.Clone(inventory.Backups), func(s Snapshot) bool {
		return s.Checkpoint == 0
	})

	inventory.Backups = slices.DeleteFunc(inventory.Backups, func(s Snapshot) bool { return s.Checkpoint != 0 })
	return inventory, err
}

// markIncomplete keeps every node and cluster from restoring a snapshot that could not be deleted, and
// from keeping it instead of a good one. Unlike `restic tag`, it needs no deletion and no exclusive lock.
func (r Repository) markIncomplete(ctx context.Context, key, id string) error {
	return r.runLocking(ctx, invocation{stdin: "snapshot " + id + " is incomplete\n", args: []string{
		"backup", "--quiet", "--force", "--stdin", "--host", snapshotHost, "--tag", markerKeyTag + key + "," + markerIDTag + id,
	}})
}
