package fsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// PutPreview creates a preview of a project, or extends its life. Either counts as a use.
type PutPreview struct {
	Parent string `json:"parent" level:"18"`
	Name   string `json:"name"`
	// Expires is a time in ms.
	Expires int64  `json:"expires"`
	By      string `json:"by,omitempty"`
	// Rehearsal and OpenedBackup must be the same each time. The latter needs the former.
	Rehearsal    bool `json:"rehearsal,omitempty" level:"19"`
	OpenedBackup bool `json:"opened_backup,omitempty" level:"20"`
}

// Kind implements Command.
func (PutPreview) Kind() Kind { return KindPutPreview }

func (c PutPreview) author() string { return c.By }

func (c PutPreview) apply(d *draft) (any, error) {
	name := PreviewProject(c.Parent, c.Name)
	if err := d.checkPutPreview(c); err != nil {
		return nil, err
	}

	old, exists := d.Project(name)
	if exists && old.Preview.Expires == c.Expires {
		d.usePreview(name)
		return nil, nil
	}

	p, err := d.editProject(name)
	if err != nil {
		return nil, err
	}
	if _, kept := d.Project(c.Parent); !kept { // it was empty, and has made room
		return nil, fmt.Errorf("%w: %q", ErrNoSuchProject, c.Parent)
	}

	p.Isolated = true
	p.Preview.Parent = c.Parent
	p.Preview.Name = c.Name
	p.Preview.Expires = c.Expires

	if !exists {
		p.Preview.Rehearsal = c.Rehearsal
		p.Preview.OpenedBackup = c.Rehearsal && c.OpenedBackup
		p.Preview.NameWasListed = d.isReferenced(name) // refused below DeploymentLevel
		d.addPreviewEvent("preview-created", *p)
	}

	d.usePreview(name)
	return nil, nil
}

func (s *State) checkPutPreview(c PutPreview) error {
	parent, ok := s.Project(c.Parent)
	name := PreviewProject(c.Parent, c.Name)
	old, exists := s.Project(name)
	switch settings := parent.Settings.Previews; {
	case !ok:
		return fmt.Errorf("%w: %q", ErrNoSuchProject, truncate(c.Parent))
	case parent.IsPreview():
		return fmt.Errorf("%w: %s is itself a preview: use -p %s", ErrProjectConflict, c.Parent, parent.Preview.Parent)
	case !previewNameRE.MatchString(c.Name) || !appspec.ValidProjectName(name):
		return fmt.Errorf("%w: invalid preview name %.80q: expected lower-case letters, digits and dashes, such as pr-12, and at most %d characters with the project's name",
			ErrOutOfRange, c.Name, maxLabelLength)
	case settings.Domain == "" && !c.Rehearsal:
		return fmt.Errorf("%w: project %s allows no previews: an admin can run 'orchctl project set %[2]s --preview-domain DOMAIN'", ErrProjectConflict, c.Parent)
	case exists && old.Preview.Rehearsal != c.Rehearsal, exists && old.Preview.OpenedBackup != c.OpenedBackup,
		old.Preview.Parent != c.Parent && (exists || s.checkProjectEmpty(name) != nil || !s.SeparatedNames(name).IsZero()):
		return fmt.Errorf("%w: project %s exists and is not a preview of %s: choose another name", ErrProjectConflict, name, c.Parent)
	case !exists && s.AtLevel() < DeploymentLevel && s.isReferenced(name): // see Preview.NameWasListed
		return fmt.Errorf("%w: a service is shared with a project called %s: choose another name, or have it list %s instead",
			ErrProjectConflict, name, appspec.PreviewsPrefix+c.Parent)
	case old.Preview.Removing:
		return errPreviewRemoving(old.Preview)
	case !exists && c.Rehearsal:
		return s.checkRehearsalLimit(c)
	case !exists && len(s.Previews(c.Parent)) >= cmp.Or(settings.Max, DefaultMaxPreviews):
		return fmt.Errorf("%w: project %s has reached its limit of %d previews: remove one with 'orchctl preview rm NAME', or ask an admin to run 'orchctl project set %[2]s --max-previews N'",
			ErrOutOfRange, c.Parent, cmp.Or(settings.Max, DefaultMaxPreviews))
	}

	return nil
}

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

// UsePreview reports a use of a preview, and wakes it.
type UsePreview struct {
	Project string `json:"project" level:"18"`
	Node    string `json:"node"`
}

// SleepPreview stops the services of a preview, unless it has been used after LastUsed.
type SleepPreview struct {
	Project  string `json:"project" level:"18"`
	LastUsed int64  `json:"last_used"`
	Reason   string `json:"reason,omitempty"`
}

// SetPreviewRoom sets or clears PreviewSleep.NoRoom.
type SetPreviewRoom struct {
	Project string `json:"project" level:"18"`
	NoRoom  string `json:"no_room,omitempty"`
}

// Kind implements Command.
func (UsePreview) Kind() Kind     { return KindUsePreview }
func (SleepPreview) Kind() Kind   { return KindSleepPreview }
func (SetPreviewRoom) Kind() Kind { return KindSetPreviewRoom }

func (c UsePreview) apply(d *draft) (any, error) {
	if p, _ := d.Project(c.Project); !p.Preview.Removing {
		d.usePreview(c.Project)
	}
	return nil, nil
}

// editSleep returns a writable copy of a preview's sleep, or nil for any other project. It does not set
// Changed, so that the report of a use makes no node compute its routes again.
func (d *draft) editSleep(project string) *PreviewSleep {
	i, ok := findProject(d.Projects, project)
	if !ok || !d.Projects[i].IsPreview() {
		return nil
	}
	d.Projects = slices.Clone(d.Projects)
	return &d.Projects[i].Preview.Sleep
}

// usePreview records a use and wakes the project, if it is a preview.
func (d *draft) usePreview(project string) {
	sleep := d.editSleep(project)
	if sleep == nil {
		return
	}

	sleep.LastUsed = d.Stamp
	if !sleep.Asleep {
		return
	}

	sleep.Asleep = false
	sleep.Woke = d.Stamp
	d.Changed = d.index

	if d.isStoppedByUser(project) {
		return
	}

	d.Services = slices.Clone(d.Services)
	for i := range d.Services {
		if sv := &d.Services[i]; sv.Asleep && sv.Spec.Project == project {
			sv.Stopped = false
			sv.Asleep = false
			sv.Index = d.index
			if d.keepsRow(sv.Name) {
				sv.LastNodes = nil
			}
		}
	}

	d.addProjectEvent("preview-woke", project)
}

// isStoppedByUser reports whether a user has stopped all services of a preview. Sleeping and waking then
// change none of them, and so are no events.
func (s *State) isStoppedByUser(project string) bool {
	services := s.ProjectServices(project)
	return len(services) > 0 && !slices.ContainsFunc(services, func(sv Service) bool { return sv.Asleep || !sv.Stopped })
}

func (c SleepPreview) apply(d *draft) (any, error) {
	sleep := d.editSleep(c.Project)
	switch {
	case sleep == nil || sleep.LastUsed > c.LastUsed:
		return nil, fmt.Errorf("%w: preview %s has been used or removed", ErrStale, truncate(c.Project))
	case sleep.Asleep:
		return nil, nil
	}

	sleep.Asleep = true
	sleep.NoRoom = ""
	d.Changed = d.index

	if d.isStoppedByUser(c.Project) {
		return nil, nil
	}

	d.Services = slices.Clone(d.Services)
	for i := range d.Services {
		if sv := &d.Services[i]; sv.Spec.Project == c.Project && !sv.Stopped && !sv.Removing {
			sv.Stopped = true
			sv.Asleep = true
			sv.Index = d.index
			if nodes := d.nodesOf(sv.Name); len(nodes) > 0 {
				sv.LastNodes = nodes
			}
		}
	}

	d.appendEvent(Event{Kind: "preview-sleeping", Project: c.Project, Reason: truncate(c.Project + ": " + c.Reason)})
	return nil, nil
}

func (c SetPreviewRoom) apply(d *draft) (any, error) {
	sleep, reason := d.editSleep(c.Project), truncate(c.NoRoom)
	switch {
	case sleep == nil || sleep.Asleep:
		return nil, fmt.Errorf("%w: preview %s sleeps or has been removed", ErrStale, truncate(c.Project))
	case sleep.NoRoom == reason:
		return nil, nil
	case sleep.NoRoom == "":
		d.appendEvent(Event{Kind: "preview-no-room", Project: c.Project, Reason: reason})
	}
	sleep.NoRoom, d.Changed = reason, d.index
	return nil, nil
}

// RemovePreview begins to remove a preview, with its services. PurgePreview does the rest.
type RemovePreview struct {
	Parent string `json:"parent" level:"18"`
	Name   string `json:"name"`
	// Expired is the Preview.Expires that the leader has seen pass, or 0 if a user asks.
	Expired int64  `json:"expired,omitempty"`
	By      string `json:"by,omitempty"`
}

// PurgePreview deletes the volumes of a preview that is being removed. If they are gone, it removes the
// record and everything that refers to it.
type PurgePreview struct {
	Project string `json:"project" level:"18"`
}

// Kind implements Command.
func (RemovePreview) Kind() Kind { return KindRemovePreview }
func (PurgePreview) Kind() Kind  { return KindPurgePreview }

func (c RemovePreview) author() string { return c.By }

func errPreviewRemoving(p Preview) error {
	return fmt.Errorf("%w: preview %s is being removed: try again when it is gone", ErrProjectConflict, p.Name)
}

func (c RemovePreview) apply(d *draft) (any, error) {
	old, _ := d.Project(PreviewProject(c.Parent, c.Name))
	switch {
	case !old.IsPreview() || old.Preview.Parent != c.Parent:
		return nil, fmt.Errorf("%w: %.80s has no preview %.80q: 'orchctl preview ls' lists them", ErrNoSuchProject, c.Parent, c.Name)
	case old.Preview.Removing:
		return nil, nil
	case c.Expired != 0 && c.Expired != old.Preview.Expires:
		return nil, fmt.Errorf("%w: preview %s has been extended", ErrStale, old.Name)
	}

	p, _ := d.editProject(old.Name) // it exists
	p.Preview.Removing = true
	if c.Expired != 0 {
		d.addPreviewEvent("preview-expired", old)
	} else {
		d.addPreviewEvent("preview-removing", old)
	}

	d.dropOpeningRestore(old.Name)
	for _, sv := range d.ProjectServices(old.Name) {
		if _, err := (RemoveService{Name: sv.Name}).apply(d); err != nil {
			return nil, err
		}
	}

	return nil, nil
}

// addPreviewEvent adds an event to the parent's, where it outlives the preview.
func (d *draft) addPreviewEvent(kind string, p Project) {
	if p.Preview.OpenedBackup {
		kind = strings.Replace(kind, "preview", "opened-backup", 1)
	} else if p.Preview.Rehearsal {
		kind = strings.Replace(kind, "preview", "rehearsal", 1)
	}
	d.appendEvent(Event{Kind: kind, Project: p.Preview.Parent, Reason: p.Name})
}

func (c PurgePreview) apply(d *draft) (any, error) {
	p, _ := d.Project(c.Project)
	if !p.Preview.Removing || d.PreviewRemovalWait(c.Project) != "" {
		return nil, fmt.Errorf("%w: project %.80s is not a preview that is ready to be purged", ErrStale, c.Project)
	}

	for _, name := range filter(d.previewVolumes(p.Name), d.hasVolumeData) {
		if _, err := (RemoveVolume{Key: name}).apply(d); err != nil {
			return nil, err
		}
	}

	if d.PreviewRemovalWait(p.Name) != "" {
		return nil, nil
	}

	hosts, inUse := d.previewHosts(p), d.serviceHosts()
	d.Certificates = filter(d.Certificates, func(c Certificate) bool {
		return c.Uploaded || c.Requested || !slices.Contains(hosts, c.Names[0]) || slices.Contains(inUse, c.Names[0])
	})

	services := d.SeparatedNames(p.Name).Services
	d.ReservedAddresses = filter(d.ReservedAddresses, func(r ReservedAddress) bool {
		service, _, _ := strings.Cut(r.Service, "/")
		return !hasValue(services, service)
	})

	d.Events = filter(d.Events, func(e Event) bool { return e.Project != p.Name })
	d.dropProject(p.Name)
	d.addPreviewEvent("preview-removed", p)
	return nil, nil
}
