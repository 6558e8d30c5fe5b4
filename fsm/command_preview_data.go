package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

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

// previewRun returns the records of a preview's copy in progress. It has one at most.
func (s *State) previewRun(project string) []BackupRecord {
	return filter(s.Backups, func(b BackupRecord) bool { return b.Run.Of != "" && s.projectOfKey(b.Key) == project })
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
