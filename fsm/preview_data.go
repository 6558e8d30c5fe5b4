package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/go-units"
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

// CopyPreviewData gives new volumes of a preview a copy of the parent's, on Node. It skips those that
// exist or already wait for a copy.
type CopyPreviewData struct {
	Project string `json:"project" level:"18"`
	// Volumes maps the preview's keys to the sizes of the parent's volumes.
	Volumes map[string]int64 `json:"volumes,omitempty"`
	Node    string           `json:"node,omitempty"`
	// Room is the free space of Node, less what has to stay free.
	Room int64  `json:"room,omitempty"`
	By   string `json:"by,omitempty"`
}

// BeginPreviewCopy starts the copy that a volume waits for, together with those whose sources are
// mounted with its own. If that has become impossible, it fails the preview's request.
type BeginPreviewCopy struct {
	Key string `json:"key" level:"18"`
}

// Kind implements Command.
func (CopyPreviewData) Kind() Kind  { return KindCopyPreviewData }
func (BeginPreviewCopy) Kind() Kind { return KindBeginPreviewCopy }

func (c CopyPreviewData) author() string { return c.By }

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
	name, _, _ := ParseVolumeKey(key)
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
		if v, ok := sv.Spec.Volume(name); ok && s.ScopeOf(v) == "" && !v.perNode() && len(s.DataLocations(name)) > 0 {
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

func (c CopyPreviewData) apply(d *draft) (any, error) {
	if err := d.CheckPreviewData(c.Project); err != nil {
		return nil, err
	}
	var needed int64
	incoming := d.IncomingBytes(c.Node)
	for _, key := range slices.Sorted(maps.Keys(c.Volumes)) {
		if r, _ := d.Volume(key); r.AwaitsCopy() || d.VolumeExists(key) {
			continue
		}
		if err := c.expectCopy(d, key); err != nil {
			return nil, err
		}
		needed += c.Volumes[key]
	}
	if err := checkRoom(c.Node, needed, incoming, c.Room); err != nil {
		return nil, err
	}
	p, _ := d.editProject(c.Project) // it exists
	p.Preview.Data = PreviewData{Requested: true}
	return nil, nil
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

// expectPreviewVolume keeps containers from starting on a volume before it has its data.
func (d *draft) expectPreviewVolume(project, key string) *VolumeRecord {
	if _, recorded := d.Volume(key); !recorded {
		d.addVolume(key, project, VolumeExpected)
	}
	r := d.editVolume(key)
	r.Project = project
	r.State = VolumeExpected
	r.Index = d.index
	return r
}

func (c CopyPreviewData) expectCopy(d *draft, key string) error {
	if owner, _ := d.VolumeOwner(VolumeRecord{Key: key}.Name()); owner != c.Project {
		return fmt.Errorf("%w: %q in %s", ErrNoSuchVolume, truncate(key), c.Project)
	}
	source, err := d.PreviewSource(c.Project, key)
	err = cmp.Or(err, d.VolumeImportable(key))
	switch {
	case err != nil:
		return err
	case source.Key == "":
		return fmt.Errorf("%w: the parent no longer has data for volume %s", ErrStale, key)
	case !d.nodeUp(c.Node):
		return fmt.Errorf("%w: %q", ErrNodeDown, truncate(c.Node))
	case slices.ContainsFunc(d.Volumes, func(r VolumeRecord) bool { return r.Project == c.Project && r.Copy.Of == source.Key }):
		return fmt.Errorf("%w: two volumes of the file stand for volume %s: give it one name", ErrVolumeConflict, source.Key)
	}
	r := d.expectPreviewVolume(c.Project, key)
	r.Copy = PreviewCopy{Of: source.Key, To: c.Node, Bytes: max(0, c.Volumes[key])}
	return nil
}

func (c BeginPreviewCopy) apply(d *draft) (any, error) {
	first, _ := d.Volume(c.Key)
	if !first.AwaitsCopy() || len(d.previewRun(first.Project)) > 0 {
		return nil, fmt.Errorf("%w: volume %q waits for no copy, or its preview has one in progress", ErrStale, truncate(c.Key))
	}
	from, _ := d.Volume(first.Copy.Of)
	group, method := d.MoveGroup(from), d.previewCopyMethod(from)
	for _, r := range d.Volumes {
		together := r.Project == first.Project && r.Copy.To == first.Copy.To && slices.ContainsFunc(group, func(g VolumeRecord) bool { return g.Key == r.Copy.Of })
		if r.Key != c.Key && !together {
			continue
		}
		source, err := d.PreviewSource(r.Project, r.Key)
		if err == nil && source.Key != r.Copy.Of {
			err = fmt.Errorf("volume %s was removed", r.Copy.Of)
		}
		if err == nil && d.IsRehearsal(r.Project) { // the parent may have changed since the request
			err = d.CheckRehearsalCopy(source)
		}
		if err != nil {
			d.failPreviewData(r.Project, err.Error())
			break
		}
		d.editBackup(r.Key).Run = StandbyRun{ID: d.index, Of: source.Key, From: from.Node, To: r.Copy.To, Method: method, Epoch: source.Epoch,
			At: d.Stamp, Phase: StandbyCopying, Since: d.Stamp}
	}
	return nil, nil
}

// previewCopyMethod returns how the parent's containers are frozen for the copy of a volume.
func (s *State) previewCopyMethod(from VolumeRecord) string {
	for _, member := range s.MoveGroup(from) {
		if _, v, ok := s.BackupOwner(member.Key); ok && v.Backup.Method() == QuiesceStop {
			return QuiesceStop
		}
	}
	return QuiescePause
}

// previewRun returns the records of a preview's copy in progress. It has one at most.
func (s *State) previewRun(project string) []BackupRecord {
	return filter(s.Backups, func(b BackupRecord) bool { return b.Run.Of != "" && s.projectOfKey(b.Key) == project })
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
	if ended.Method == QuiesceStop {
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

// failPreviewData ends all copies of a preview that are not complete. A volume that a service already
// mounts keeps its record, so that it does not start empty.
func (d *draft) failPreviewData(project, reason string) {
	if records := d.previewRun(project); len(records) > 0 {
		d.Backups = filter(d.Backups, func(b BackupRecord) bool { return b.Run.ID != records[0].Run.ID })
		d.restartAfterCopy(records)
	}
	d.Volumes = filter(d.Volumes, func(r VolumeRecord) bool {
		return r.Project != project || !r.AwaitsCopy() || len(d.VolumeUsers(r.Name())) > 0
	})
	for i, r := range d.Volumes { // filter has copied them
		if r.Project == project {
			d.Volumes[i].Copy = PreviewCopy{}
		}
	}
	p, _ := d.editProject(project) // a project with a volume cannot be removed
	p.Preview.Data.Failure = truncate(reason)
	d.appendEvent(Event{Kind: "preview-data-failed", Project: project, Reason: truncate(reason)})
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
