package plan

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// openedSteady is enough to notice a service that exits at once. An opened backup tests no release.
const openedSteady = appspec.Duration(time.Second)

// OpenOptions say which backup of a project is opened.
type OpenOptions struct {
	Parent, Name string
	// Services are the parent's. Without any, those that mount a restored volume start.
	Services []string
	From     string
	At       time.Time
	// Snapshots are those of the whole repository.
	Snapshots []StoredSnapshot
	// CheckRevision, if set, refuses an earlier revision that the user could not deploy today.
	CheckRevision func(service string, number uint64) error
}

// OpenedVolume is a volume of an opened backup.
type OpenedVolume struct {
	Name string `json:"name"` // the key of the parent's volume
	// Volume is its key in the copy, and From the ID of a backup or the name of a checkpoint.
	Volume string    `json:"volume"`
	From   string    `json:"from"`
	Time   time.Time `json:"time"` // of the data
	Size   int64     `json:"size"`
}

// OpenedService is a service of an opened backup.
type OpenedService struct {
	Name    string `json:"name"`    // in the file
	Service string `json:"service"` // in the cluster
	Image   string `json:"image"`
	Port    int    `json:"port,omitempty"`
	// Revision is the parent's. Unless it is known to have run on these data, Reason says why it was chosen.
	Revision uint64 `json:"revision"`
	RanThen  bool   `json:"ran_then"`
	Reason   string `json:"reason,omitempty"`
}

// Opening is the plan of an opened backup.
type Opening struct {
	Volumes  []OpenedVolume
	Services []OpenedService
	// Notes are about the data that the copy lacks.
	Notes []string
	// Puts add the services, stopped. Each is under the name of the original, for which its secrets are sealed.
	Puts map[string]fsm.PutService
	// Restore lacks its node.
	Restore fsm.RestoreOpenedBackup
}

// opener builds an Opening.
type opener struct {
	plan    Opening
	view    *fsm.State
	options OpenOptions
	choice  backupChoice
}

// OpenBackup plans a closed copy of a project on its earlier data.
func OpenBackup(v *fsm.State, options OpenOptions) (Opening, error) {
	for _, name := range options.Services {
		if sv, _ := v.Service(name); sv.Spec.Project != options.Parent || sv.Removing {
			return Opening{}, fmt.Errorf("%w: %.80q in project %s", fsm.ErrNoSuchService, name, options.Parent)
		}
	}

	choice, err := chooseBackups(v, options)
	if err != nil {
		return Opening{}, err
	}

	o := opener{view: v, options: options, choice: choice}
	o.plan.Puts = map[string]fsm.PutService{}
	o.plan.Restore.Project = fsm.PreviewProject(options.Parent, options.Name)

	for _, sv := range v.ProjectServices(options.Parent) {
		if err := o.considerService(sv); err != nil {
			return Opening{}, fmt.Errorf("%w: service %s: %w", ErrBadRequest, sv.Spec.NameInFile(), err)
		}
	}

	if len(o.plan.Volumes) == 0 {
		return Opening{}, o.errNothingToOpen()
	}

	o.renameDependencies()
	slices.SortFunc(o.plan.Restore.Volumes, func(a, b fsm.RestoredVolume) int { return cmp.Compare(a.Key, b.Key) })
	return o.plan, nil
}

// considerService adds a service if it is to start.
func (o *opener) considerService(sv fsm.Service) error {
	isNamed := slices.Contains(o.options.Services, sv.Name)
	if sv.Removing || (len(o.options.Services) > 0 && !isNamed) {
		return nil
	}

	revision, ranThen, reason := o.chooseRevision(sv)
	spec := revision.Spec
	isOneTime := spec.RunOnce || sv.IsOneTime() || sv.IsOnlyForRun()
	if isOneTime && isNamed {
		return errors.New("it is a one-time service, which an opened backup does not run: leave it out")
	}
	if isOneTime {
		return nil
	}

	lacking := o.lackingData(spec)
	if !isNamed && !slices.ContainsFunc(spec.Volumes, o.choice.isRequested) {
		o.addNotes(lacking...)
		return nil
	}

	if len(spec.Mounts) > 0 {
		lacking = append(lacking, "it mounts the host path "+spec.Mounts[0].Source+", which the copy would share")
	}
	if len(lacking) > 0 {
		return fmt.Errorf("%s; to open only other services, name them", strings.Join(lacking, "; "))
	}

	o.plan.Services = append(o.plan.Services, OpenedService{Name: spec.NameInFile(), Service: o.addCopy(revision),
		Image: spec.Image, Port: spec.ContainerPort, Revision: revision.Number, RanThen: ranThen, Reason: reason})
	return nil
}

// chooseRevision returns the revision that fits the data, or else today's. It gives a reason unless that ran then.
func (o *opener) chooseRevision(sv fsm.Service) (_ fsm.Revision, ranThen bool, reason string) {
	then, kept := o.choice.revisionOf(o.view.History(o.options.Parent), sv)
	today := sv.Newest()
	today.Spec = sv.Spec

	switch check := o.options.CheckRevision; {
	case !kept:
		return today, false, "no revision of that time is kept, so this is today's"
	case then.Number == today.Number:
		return today, true, ""
	case then.Spec.Project != o.options.Parent:
		reason = "belonged to another project"
	case len(then.Spec.Mounts) > 0:
		reason = "mounts a host path"
	case o.view.ImageLost(then.Revision):
		reason = "has an image that no node has any more"
	case check != nil && check(sv.Name, then.Number) != nil:
		reason = "needs an unscoped user"
	case then.failed != 0:
		return then.Revision, false, fmt.Sprintf("the failed revision %d may have changed the data since", then.failed)
	default:
		return then.Revision, true, ""
	}

	return today, false, fmt.Sprintf("revision %d %s, so this is today's", then.Number, reason)
}

// lackingData says which data of a service cannot be opened, and how to read them instead.
func (o *opener) lackingData(spec appspec.Spec) (lacking []string) {
	for _, volume := range spec.Volumes {
		s, found := o.choice.snapshotOf(volume)
		if s.Dump {
			lacking = append(lacking, fmt.Sprintf("the backup of volume %s is a dump: get it with "+
				"'orchctl volume restore %[1]s -p %s --from %s --stdout'", s.Key, o.options.Parent, s.name()))
		} else if !found && !declaresPerNode(volume) {
			lacking = append(lacking, "volume "+volume.Name+" has no backup"+o.choice.describeLimit())
		}
	}

	for _, a := range fsm.AttachedDatabases(fsm.Service{Spec: spec}) {
		at := "TIME"
		if !o.choice.until.IsZero() {
			at = o.choice.until.UTC().Format(time.RFC3339)
		}
		lacking = append(lacking, fmt.Sprintf("the attached database %s is in no volume of the project: "+
			"get a copy with '%s --as NEW'", a.Database, fsm.DatabaseRestoreCommand(a, at)))
	}

	return lacking
}

func (o *opener) addNotes(notes ...string) {
	for _, note := range notes {
		if !slices.Contains(o.plan.Notes, note) {
			o.plan.Notes = append(o.plan.Notes, note)
		}
	}
}

// addCopy returns the name of the service in the copy.
func (o *opener) addCopy(r fsm.Revision) string {
	spec := withRehearsalNames(o.view, o.plan.Restore.Project, withoutOutsideEffects(r.Spec))
	spec.Before, spec.BeforeTimeout = nil, 0
	spec.DependsOn = r.Spec.DependsOn // see renameDependencies
	spec.Rollout.Check = nil          // it may need the other services or replicas
	spec.Rollout.Steady = openedSteady
	for i, volume := range r.Spec.Volumes {
		if s, found := o.choice.snapshotOf(volume); found {
			o.addVolume(spec.Volumes[i].Key(1), s)
		} else {
			o.addNotes("volume " + volume.Name + " starts empty, because each node has its own directory")
		}
	}
	o.plan.Puts[r.Spec.Name] = fsm.PutService{Spec: spec, ImageID: r.ImageID, Fingerprint: r.Fingerprint,
		Digest: r.Digest, Marks: r.Marks, Stopped: true}
	return spec.Name
}

func (o *opener) addVolume(key string, s StoredSnapshot) {
	p := &o.plan
	if slices.ContainsFunc(p.Volumes, func(added OpenedVolume) bool { return added.Volume == key }) {
		return
	}
	p.Volumes = append(p.Volumes, OpenedVolume{Name: s.Key, Volume: key, From: s.name(), Time: s.At, Size: s.Bytes})
	from := fsm.RestoreSource{Key: s.Key, Backup: s.ID, At: s.At.UnixMilli()}
	p.Restore.Volumes = append(p.Restore.Volumes, fsm.RestoredVolume{Key: key, From: from})
	p.Restore.Bytes += s.Bytes
	if s.Unreported {
		o.addNotes("backup " + s.name() + " was not reported as stored, so it may be incomplete")
	}
	for _, other := range o.choice.otherReplicas(s) {
		o.addNotes(fmt.Sprintf("volume %s is left out, because the copy has one replica: open it with --from %.8s",
			other.Key, other.ID))
	}
}

// renameDependencies also drops those on services that do not start.
func (o *opener) renameDependencies() {
	for name, put := range o.plan.Puts {
		renamed := map[string]string{}
		for dependency, condition := range put.Spec.DependsOn {
			if other, starts := o.plan.Puts[dependency]; starts {
				renamed[other.Spec.Name] = condition
			}
		}
		put.Spec.DependsOn = renamed
		o.plan.Puts[name] = put
	}
}

func (o *opener) errNothingToOpen() error {
	if len(o.options.Services) > 0 {
		return fmt.Errorf("%w: none of these services mounts a volume with a backup: also name one that does",
			ErrBadRequest)
	}
	advice := "'orchctl volume backups VOLUME' lists the backups"
	if requested := o.choice.requested; len(requested) > 0 && !requested[0].Dump {
		s := requested[0]
		advice = fmt.Sprintf("no service mounts %s, so use '%s'", s.Key, restoreAsCommand(s.Key, s.name()))
	}
	return fmt.Errorf("%w: project %s has nothing to open: %s", ErrBadRequest, o.options.Parent,
		strings.Join(append(o.plan.Notes, advice), "; "))
}

// Nodes returns the nodes that may get the volumes, which all go to one.
func (p Opening) Nodes(v *fsm.State) ([]string, error) {
	data := PreviewData{Sources: map[string]fsm.VolumeRecord{}}
	for _, volume := range p.Volumes {
		data.Sources[volume.Volume] = fsm.VolumeRecord{}
	}
	var specs []appspec.Spec
	for _, put := range p.Puts {
		specs = append(specs, put.Spec)
	}
	return data.suitableNodes(v, specs)
}

// RestoreCommands returns the commands that give the same data as new volumes, without a closed network.
func (p Opening) RestoreCommands() (commands []string) {
	for _, volume := range p.Volumes {
		commands = append(commands, restoreAsCommand(volume.Name, volume.From))
	}
	return commands
}

// readingCommand returns the command that opens a stored checkpoint, or as many of its services as it can. If there
// is none, it returns one that restores a volume under a new name.
func readingCommand(v *fsm.State, project string, c fsm.Checkpoint) string {
	o := OpenOptions{Parent: project, From: fsm.CheckpointName(c.ID)}
	for _, volume := range c.Volumes {
		o.Snapshots = append(o.Snapshots,
			StoredSnapshot{ID: volume.Backup, Key: volume.Key, At: time.UnixMilli(volume.Copy.At), Checkpoint: c.ID})
	}

	opens := func(services ...string) bool {
		o.Services = services
		_, err := OpenBackup(v, o)
		return err == nil && v.AtLevel() >= fsm.IntegrityLevel
	}

	command := fmt.Sprintf("orchctl backup open -p %s --from %s", project, o.From)
	if opens() {
		return command
	}

	var names []string
	for _, sv := range v.ProjectServices(project) {
		if opens(sv.Name) {
			names = append(names, sv.Spec.NameInFile())
		}
	}
	if len(names) == 0 {
		return restoreAsCommand(c.Volumes[0].Key, o.From)
	}

	return command + " " + strings.Join(names, " ")
}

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
