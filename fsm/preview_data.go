package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/go-units"

	"orch/fsm/appspec"
)

// PreviewData records the copy of the parent's volumes that a preview starts on.
//
// A volume that waits for its copy has a record without a node, so no container starts on it. Its data
// come from a standby copy whose run is under the preview's key, and names the parent's in
// StandbyRun.Of. The parent's own copies and their failures are therefore separate.
type PreviewData struct {
	// Requested is set once a copy has been asked for. The preview then may have the parent's data.
	Requested bool `json:"requested,omitempty"`
	// Failure says why the latest request has failed.
	Failure string `json:"failure,omitempty"`
}

// PreviewCopy is the copy that a preview's volume waits for.
type PreviewCopy struct {
	Of string `json:"of"` // the key of the parent's volume
	To string `json:"to"`
	// Bytes is the disk space that the parent's volume took at the time of the request.
	Bytes int64 `json:"bytes,omitempty"`
}

// AwaitsCopy reports whether the volume waits for a copy of the parent's, or is receiving it.
func (r VolumeRecord) AwaitsCopy() bool { return r.Copy.Of != "" }

// SourceKey returns the key of the volume that Run reads.
func (b BackupRecord) SourceKey() string { return cmp.Or(b.Run.Of, b.Key) }

// Incoming returns the name under which the target stages the copies for a preview.
func (run StandbyRun) Incoming() string { return "preview-" + strconv.FormatUint(run.ID, 10) }

// CheckPreviewData returns why a project may not get a copy of its parent's volumes, or nil.
func (s *State) CheckPreviewData(project string) error {
	p, _ := s.Project(project)
	settings := s.PreviewSettingsOf(p)
	isPrivate := settings.IsProtected() || p.Preview.Rehearsal
	switch {
	case !p.IsPreview():
		return fmt.Errorf("%w: %q is not a preview", ErrNoSuchProject, truncate(project))
	case p.Preview.Removing:
		return fmt.Errorf("%w: preview %s is being removed", ErrProjectConflict, p.Preview.Name)
	case p.Preview.OpenedBackup:
		return fmt.Errorf("%w: %s is an opened backup, which gets no copy of the present data", ErrProjectConflict, project)
	case !settings.Data || !isPrivate:
		return fmt.Errorf("%w: project %s allows no copies of its data: an admin can run 'orchctl project set %[2]s' with --preview-data and --preview-auth",
			ErrProjectConflict, p.Preview.Parent)
	}
	return nil
}

// VolumeExists reports whether a key has a node or a directory, which a copy must not replace.
func (s *State) VolumeExists(key string) bool {
	r, _ := s.Volume(key)
	return r.Node != "" || len(s.DataLocations(key)) > 0
}

// PreviewSource returns the parent's volume that has the same name in the file as a volume of a preview.
// Of a volume with replicas, it is the first. The record is zero if the parent has no data of its own
// under that name. The error says why existing data cannot be copied now.
func (s *State) PreviewSource(project, key string) (VolumeRecord, error) {
	p, _ := s.Project(project)
	name, _, _ := appspec.ParseVolumeKey(key)
	names := s.SeparatedNames(project).Volumes
	for _, inFile := range sortedKeys(names) {
		if names[inFile] == name {
			name = inFile
			break
		}
	}

	if !p.Preview.Rehearsal { // whose "file" has the parent's names in the cluster
		// A name may contain ${COMPOSE_PROJECT_NAME}, whose underscores become dashes.
		dashed := func(project string) string { return strings.ReplaceAll(project, "_", "-") }
		name = strings.Replace(name, dashed(project), dashed(p.Preview.Parent), 1)
		name = cmp.Or(s.SeparatedNames(p.Preview.Parent).Volumes[name], name)
	}

	if owner, _ := s.VolumeOwner(name); !p.IsPreview() || owner != p.Preview.Parent {
		return VolumeRecord{}, nil
	}

	if i := slices.IndexFunc(s.Volumes, func(r VolumeRecord) bool { return r.Name() == name && r.State != VolumeNew }); i >= 0 {
		if reason := s.standbyObstacle(s.Volumes[i]); reason != "" {
			return VolumeRecord{}, fmt.Errorf("%w: cannot copy the data of %s now: volume %s %s", ErrVolumeConflict, p.Preview.Parent, s.Volumes[i].Key, reason)
		}
		return s.Volumes[i], nil
	}

	for _, sv := range s.ProjectServices(p.Preview.Parent) {
		if v, ok := sv.Spec.Volume(name); ok && s.ScopeOf(v) == "" && !v.PerNode() && len(s.DataLocations(name)) > 0 {
			return VolumeRecord{}, fmt.Errorf("%w: volume %s of %s has a directory on each node, so there is no single one to copy: give it scope: cluster, or scope: node to start empty",
				ErrVolumeConflict, name, p.Preview.Parent)
		}
	}

	return VolumeRecord{}, nil
}

// IncomingBytes estimates the space on a node's disk that unfinished moves and copies will take.
func (s *State) IncomingBytes(node string) (bytes int64) {
	moves := map[uint64]bool{}
	for _, r := range s.Volumes {
		if r.AwaitsCopy() && s.SameLocation(r.Copy.To, node) {
			bytes += r.Copy.Bytes
		}
		if r.Move.Phase == MoveCopying && !moves[r.Move.ID] && s.SameLocation(r.Move.To, node) {
			moves[r.Move.ID], bytes = true, bytes+max(0, r.Move.Total-r.Move.Bytes)
		}
	}

	for _, b := range s.Backups {
		if b.Run.Phase == StandbyCopying && s.SameLocation(b.Run.To, node) {
			bytes += b.Standby.Bytes // its slot may be empty
		}
	}

	for _, r := range s.Restores {
		if r.Phase == RestoreStaging && s.SameLocation(r.Node, node) {
			bytes += r.Bytes
		}
	}

	return bytes
}

// checkRoom refuses a copy that would not fit on a node beside those in progress.
func checkRoom(node string, needed, incoming, room int64) error {
	if needed <= 0 || needed+incoming <= room {
		return nil
	}
	size := func(bytes int64) string { return units.BytesSize(float64(max(0, bytes))) }
	return fmt.Errorf("%w: the copy needs %s on node %s, which has %s to spare, and copies in progress need %s of "+
		"that: free some space there, or remove a preview",
		ErrVolumeConflict, size(needed), node, size(room), size(incoming))
}

// previewCopyMethod returns how the parent's containers are frozen for the copy of a volume.
func (s *State) previewCopyMethod(from VolumeRecord) string {
	for _, member := range s.MoveGroup(from) {
		if _, v, ok := s.BackupOwner(member.Key); ok && v.Backup.Method() == appspec.QuiesceStop {
			return appspec.QuiesceStop
		}
	}
	return appspec.QuiescePause
}

func (s *State) projectOfKey(key string) string {
	r, _ := s.Volume(key)
	return r.Project
}

// After a freeze for a preview, the parent runs for previewDelayFactor times as long before the next,
// within these bounds (ms). Otherwise a user who may create previews could keep it frozen.
const (
	previewDelayFactor       = 9
	minPreviewDelayAfterStop = 60_000 // its containers have yet to start
	maxPreviewDelay          = 10 * 60_000
)

func (d *draft) delayNextPreviewCopy(ended StandbyRun) {
	if _, ok := d.Volume(ended.Of); !ok || ended.Phase != StandbyFrozen {
		return
	}
	delay := min(previewDelayFactor*(d.Stamp-ended.At), maxPreviewDelay)
	if ended.Method == appspec.QuiesceStop {
		delay = max(delay, minPreviewDelayAfterStop)
	}
	d.editVolume(ended.Of).NextPreviewCopy = d.Stamp + delay
}

// finishPreviewCopy makes the staged copies the directories of a preview's volumes.
func (d *draft) finishPreviewCopy(records []BackupRecord) {
	for _, b := range records {
		r := d.editVolume(b.Key)
		d.setOwner(r, b.Run.To, VolumeExpected)
		r.Incoming = b.Run.Incoming()
		d.appendEvent(Event{Kind: "preview-data-copied", Project: r.Project, Node: r.Node,
			Reason: fmt.Sprintf("%s; the parent was paused for %d ms", b.Key, b.Run.FreezeMS)})
	}
	d.Backups = filter(d.Backups, func(b BackupRecord) bool { return b.Run.ID != records[0].Run.ID })
}

// abortUnwantedPreviewCopies runs after every command, so that those which remove a preview, change its
// parent's settings or give its volumes other data do not have to know of copies.
func (d *draft) abortUnwantedPreviewCopies() {
	for _, b := range d.Backups {
		if b.Run.Of == "" {
			continue
		}
		if r, _ := d.Volume(b.Key); !r.AwaitsCopy() && len(d.StandbyRunOf(b.Run.ID)) > 0 {
			d.failPreviewData(r.Project, "volume "+b.Key+" got other data during the copy")
		}
	}
	for _, r := range d.Volumes {
		if !r.AwaitsCopy() {
			continue
		}
		err := d.CheckPreviewData(r.Project)
		if now, _ := d.Volume(r.Key); err != nil && now.AwaitsCopy() {
			d.failPreviewData(r.Project, err.Error())
		}
	}
}

// checkPreviewCopies checks that only an allowed preview's volume without a node waits for a copy, and
// that each run is the one that its volume waits for.
func checkPreviewCopies(s *State) error {
	for _, r := range s.Volumes {
		if r.AwaitsCopy() && (r.Node != "" || r.State != VolumeExpected || s.CheckPreviewData(r.Project) != nil) {
			return fmt.Errorf("volume %s of project %q is %s on %q, and waits for a copy", r.Key, r.Project, r.State, r.Node)
		}
	}
	for _, b := range s.Backups {
		if r, _ := s.Volume(b.Key); b.Run.Of != "" && (r.Copy.Of != b.Run.Of || r.Copy.To != b.Run.To) {
			return fmt.Errorf("volume %s does not wait for copy %d", b.Key, b.Run.ID)
		}
	}
	return nil
}
