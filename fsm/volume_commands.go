package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm/appspec"
)

// ReportVolumes is a node's complete list of volume directories. Seen is the index of the state
// that it had before it listed them.
type ReportVolumes struct {
	Node        string           `json:"node" level:"11"`
	Seen        uint64           `json:"seen"`
	Directories []FoundDirectory `json:"directories,omitempty"`
}

// FoundDirectory is one entry of ReportVolumes.
type FoundDirectory struct {
	Key   string `json:"key"`
	Empty bool   `json:"empty,omitempty"`
	Epoch uint64 `json:"epoch,omitempty"` // of its marker; 0 without one of this cluster
	// Written is true for a replica's volume that has data, until the state has recorded that.
	Written bool `json:"written,omitempty" level:"14"`
	// Outdated is the count of a marker that is behind the state at Seen. Only the node can compare them:
	// a later count may overtake its report.
	Outdated *VolumeCount `json:"outdated,omitempty" level:"20"`
}

// ShareVolumes records whether two nodes have one volume directory, as Node has just tested.
type ShareVolumes struct {
	Node   string `json:"node" level:"11"`
	With   string `json:"with"`
	Shared bool   `json:"shared,omitempty"`
}

// RemoveVolume deletes the data of a volume that nothing uses. A name means all its replicas and
// its directories on all nodes; the key of a replica means that one. With Node, it means only
// that node's directory, which must not be the one in use.
type RemoveVolume struct {
	Key  string `json:"key" level:"11"`
	Node string `json:"node,omitempty"`
	By   string `json:"by,omitempty"`
}

// ExpectVolume records that a volume has data somewhere, so that it never starts empty. It does
// nothing if the volume already has a record.
type ExpectVolume struct {
	Key     string `json:"key" level:"11"`
	Project string `json:"project,omitempty"`
	By      string `json:"by,omitempty"`
}

// ImportVolume makes the copy that Node has staged as Incoming the volume's directory. Epoch is
// the one that it replaces, 0 for a volume that had no owner or no record.
type ImportVolume struct {
	Key      string `json:"key" level:"11"`
	Node     string `json:"node"`
	Epoch    uint64 `json:"epoch,omitempty"`
	Incoming string `json:"incoming"`
	By       string `json:"by,omitempty"`
	// TakeOver becomes that of the record.
	TakeOver TakeOver `json:"take_over,omitzero" level:"20"`
}

// Kind implements Command.
func (ReportVolumes) Kind() Kind { return KindReportVolumes }
func (ShareVolumes) Kind() Kind  { return KindShareVolumes }
func (RemoveVolume) Kind() Kind  { return KindRemoveVolume }
func (ExpectVolume) Kind() Kind  { return KindExpectVolume }
func (ImportVolume) Kind() Kind  { return KindImportVolume }

func (v RemoveVolume) author() string { return v.By }
func (v ExpectVolume) author() string { return v.By }
func (v ImportVolume) author() string { return v.By }

func checkVolumeKey(key string) error {
	if _, _, ok := appspec.ParseVolumeKey(key); !ok {
		return fmt.Errorf("%w: invalid volume name %q: expected a name such as db-data, or db-data.2 for a replica", ErrOutOfRange, truncate(key))
	}
	return nil
}

func (v ReportVolumes) apply(d *draft) (any, error) {
	i, ok := findNode(d.Nodes, v.Node)
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, v.Node)
	}

	found := map[string]FoundDirectory{}
	for _, f := range v.Directories {
		if err := checkVolumeKey(f.Key); err != nil {
			return nil, err
		}
		found[f.Key] = f
	}

	if d.Nodes[i].VolumesUnknown {
		d.Nodes, d.Changed = slices.Clone(d.Nodes), d.index
		d.Nodes[i].VolumesUnknown = false
	}
	if next := v.merge(&d.State, found); !slices.Equal(next, d.Directories) {
		d.Directories, d.Changed = next, d.index
	}

	for _, r := range d.Volumes {
		if r.Node == v.Node && r.Index <= v.Seen {
			f, present := found[r.Key]
			if f.Outdated != nil {
				d.markOutdated(r, *f.Outdated)
				continue
			}

			hasData := present && f.Epoch == r.Epoch
			if r.Outdated {
				d.clearOutdated(r.Key)
			}
			if r.Outdated && !hasData {
				d.editVolume(r.Key).LostEpoch = r.Epoch // the newer directory is still somewhere else
			}

			d.confirmVolume(r, hasData)
			if f.Written {
				d.noteReplicaData(r)
			}
		}
	}

	d.trackVolumes()
	return nil, nil
}

// merge returns the state's directories with those of the reporting node replaced. A removal
// request stays until a node at its location has seen the request and finds the directory gone.
func (v ReportVolumes) merge(s *State, found map[string]FoundDirectory) []VolumeDirectory {
	var next []VolumeDirectory
	removalPending := map[string]bool{}
	for _, dir := range s.Directories {
		if dir.Remove == 0 && dir.Node == v.Node { // the report replaces it
			continue
		}

		f, present := found[dir.Key]
		removed := !present || f.Epoch >= dir.Remove // the current directory is newer than the request
		requestSeen := dir.Remove != 0 && dir.Remove <= v.Seen
		if requestSeen && removed && s.SameLocation(dir.Node, v.Node) {
			continue
		}

		removalPending[dir.Key] = removalPending[dir.Key] || dir.Node == v.Node
		next = append(next, dir)
	}

	for key, f := range found {
		if !removalPending[key] {
			next = append(next, VolumeDirectory{Key: key, Node: v.Node, Empty: f.Empty, Epoch: f.Epoch})
		}
	}

	slices.SortFunc(next, compareDirectories)
	return next
}

// confirmVolume records whether the owner has the directory of a record's epoch.
func (d *draft) confirmVolume(r VolumeRecord, present bool) {
	switch {
	case present && r.State != VolumeReady:
		ready := d.editVolume(r.Key)
		ready.State = VolumeReady
		ready.Missing = false
		ready.Index = d.index
	case present && r.Missing:
		d.editVolume(r.Key).Missing = false
		d.addVolumeEvent("volume-found", r.Key, r.Node, r.Key)
	case !present && !r.Missing && r.State != VolumeNew:
		d.editVolume(r.Key).Missing = true
		d.addVolumeEvent("volume-missing", r.Key, r.Node, r.Key+": the node does not have its data")
	}
}

func (v ShareVolumes) apply(d *draft) (any, error) {
	a, okA := findNode(d.Nodes, v.Node)
	b, okB := findNode(d.Nodes, v.With)
	if !okA || !okB || a == b {
		return nil, fmt.Errorf("%w: %q and %q are not two nodes", ErrNoSuchNode, truncate(v.Node), truncate(v.With))
	}
	if d.SameLocation(v.Node, v.With) == v.Shared {
		return nil, nil
	}
	d.Nodes, d.Changed = slices.Clone(d.Nodes), d.index
	d.Nodes[a].setShared(v.With, v.Shared)
	d.Nodes[b].setShared(v.Node, v.Shared)
	d.trackVolumes()
	return nil, nil
}

func (n *Node) setShared(other string, shared bool) {
	with := slices.DeleteFunc(n.SharedWith(), func(id string) bool { return id == other })
	if shared {
		with = append(with, other)
		slices.Sort(with)
	}
	n.SharesVolumes = strings.Join(with, " ")
}

// forgetVolumesOf drops the directories of a node that is being removed. Its volumes pass to a node
// that shares its directory, if there is one; otherwise they keep waiting for it.
func (d *draft) forgetVolumesOf(n Node) {
	if d.AtLevel() < VolumeLevel {
		return
	}
	for _, r := range d.Volumes {
		if shared := n.SharedWith(); r.Node == n.ID && len(shared) > 0 && !r.Moving() {
			d.reassign(r.Key, shared[0])
		}
	}
	d.Directories = filter(d.Directories, func(dir VolumeDirectory) bool { return dir.Node != n.ID })
	for i := range d.Nodes {
		d.Nodes[i].setShared(n.ID, false)
	}
}

// reassign makes another node at the same location the owner. The directory stays the same.
func (d *draft) reassign(key, node string) {
	r := d.editVolume(key)
	r.Node, r.Index = node, d.index
}

func (v RemoveVolume) apply(d *draft) (any, error) {
	if err := d.VolumeRemovable(v.Key, v.Node); err != nil {
		return nil, err
	}

	dirs := slices.Clone(d.Directories)
	for _, r := range d.Volumes {
		if _, member := d.Node(r.Node); member && v.Node == "" && keyCovers(v.Key, r.Key) {
			dir := VolumeDirectory{Key: r.Key, Node: r.Node} // it may not have been reported yet
			if i, reported := slices.BinarySearchFunc(dirs, dir, compareDirectories); !reported {
				dirs = slices.Insert(dirs, i, dir)
			}
		}
	}

	for i, dir := range dirs {
		if keyCovers(v.Key, dir.Key) && dir.Remove == 0 && (v.Node == "" || d.SameLocation(dir.Node, v.Node)) {
			dirs[i].Remove = d.index
		}
	}
	d.Directories = dirs

	if v.Node == "" {
		d.removeBackups(v.Key)
	}

	d.Volumes = filter(d.Volumes, func(r VolumeRecord) bool { return v.Node != "" || !keyCovers(v.Key, r.Key) })
	d.forgetRemovedReplicas()
	d.addVolumeEvent("volume-removed", v.Key, v.Node, v.Key)
	d.trackVolumes()
	return nil, nil
}

// keyCovers reports whether key is the given one, or a replica of the given name.
func keyCovers(given, key string) bool { return key == given || strings.HasPrefix(key, given+".") }

// VolumeRemovable returns why RemoveVolume would refuse, or nil.
func (s *State) VolumeRemovable(key, node string) error {
	if err := checkVolumeKey(key); err != nil {
		return err
	}

	at := func(other string) bool { return node == "" || s.SameLocation(other, node) }
	records := filter(s.Volumes, func(r VolumeRecord) bool { return keyCovers(key, r.Key) })
	dirs := filter(s.Directories, func(dir VolumeDirectory) bool { return keyCovers(key, dir.Key) && dir.Remove == 0 && at(dir.Node) })

	name, replica, _ := appspec.ParseVolumeKey(key)
	if users := s.VolumeUsers(name); len(users) > 0 && node == "" && replica == 0 {
		owner, _ := s.VolumeOwner(name)
		for i, user := range users {
			if sv, _ := s.Service(user); sv.Spec.Project != owner {
				users[i] = s.describeService(user)
			}
		}
		return fmt.Errorf("%w: volume %s is in use by %s: remove it from the spec, or remove the service first with 'orchctl service rm'",
			ErrVolumeConflict, key, strings.Join(users, ", "))
	}

	if len(dirs) == 0 && node != "" {
		return fmt.Errorf("%w: %q has no directory on %s", ErrNoSuchVolume, key, truncate(node))
	}
	if len(dirs) == 0 && len(records) == 0 {
		return fmt.Errorf("%w: %q", ErrNoSuchVolume, key)
	}

	keys := []string{key}
	for _, dir := range dirs {
		keys = append(keys, dir.Key)
	}

	for _, k := range keys {
		if rows := filter(s.VolumeRows(k), func(row Container) bool { return at(row.Node) }); len(rows) > 0 {
			return fmt.Errorf("%w: volume %s is in use by %s/%d on %s", ErrVolumeConflict, k, rows[0].Service, rows[0].Number, rows[0].Node)
		}
		if job, on := s.VolumeJob(k); job != "" && at(on) {
			return s.checkNoJobUses(k)
		}
	}

	for _, r := range records {
		switch {
		case node == "" && s.checkNotRestoring(r.Key) != nil:
			return s.checkNotRestoring(r.Key)
		case r.Moving():
			return fmt.Errorf("%w: volume %s is moving to %s: try again when the move has finished", ErrVolumeConflict, r.Key, r.Move.To)
		case node != "" && at(r.Node):
			return fmt.Errorf("%w: the directory on %s is volume %s itself: omit the node to remove the volume", ErrVolumeConflict, node, r.Key)
		}
	}

	return nil
}

func (v ExpectVolume) apply(d *draft) (any, error) {
	if err := checkVolumeKey(v.Key); err != nil {
		return nil, err
	}
	if _, recorded := d.Volume(v.Key); recorded || len(d.VolumeRows(v.Key)) > 0 {
		return nil, nil
	}
	d.addVolume(v.Key, truncate(v.Project), VolumeExpected)
	d.addVolumeEvent("volume-expected", v.Key, "", v.Key)
	d.trackVolumes()
	return nil, nil
}

// VolumeImportable returns why ImportVolume would refuse a key, or nil.
func (s *State) VolumeImportable(key string) error {
	if err := checkVolumeKey(key); err != nil {
		return err
	}

	h, _ := s.dataRollbackOf(key)
	if err := cmp.Or(s.CheckNoDataRollback(h.Project), s.checkNotRestoring(key)); err != nil {
		return err
	}

	record, _ := s.Volume(key)
	if rows := s.VolumeRows(key); len(rows) > 0 {
		return fmt.Errorf("%w: volume %s is in use by %s/%d: run 'orchctl stop %[3]s' first",
			ErrVolumeConflict, key, rows[0].Service, rows[0].Number)
	}
	if err := s.checkNoJobUses(key); err != nil {
		return err
	}
	if service := s.VolumeTask(key); service != "" {
		return fmt.Errorf("%w: volume %s is in use by the before command of %s", ErrVolumeConflict, key, service)
	}
	if record.Moving() {
		return fmt.Errorf("%w: volume %s is moving to %s: try again when the move has finished", ErrVolumeConflict, key, record.Move.To)
	}

	return s.checkImportScope(key)
}

// checkImportScope refuses data for a key that no container would mount under that key.
func (s *State) checkImportScope(key string) error {
	name, replica, _ := appspec.ParseVolumeKey(key)
	_, recorded := s.Volume(key)
	if slices.ContainsFunc(s.Volumes, func(r VolumeRecord) bool {
		return r.Name() == name && (r.Scope() == appspec.ScopeReplica) != (replica > 0)
	}) {
		return fmt.Errorf("%w: volume %s has a different scope: use the name that 'orchctl volume ls' shows", ErrVolumeConflict, name)
	}
	for _, sv := range s.Services {
		if v, uses := sv.Spec.Volume(name); uses && !recorded && (v.Scope != appspec.ScopeReplica || replica == 0) {
			return fmt.Errorf("%w: service %s does not mount %s as a volume of scope cluster or replica: declare its scope first",
				ErrVolumeConflict, sv.Name, key)
		}
	}
	return nil
}

func (v ImportVolume) apply(d *draft) (any, error) {
	old, recorded := d.Volume(v.Key)
	if v.Incoming == "" || len(v.Incoming) > MaxReason || strings.ContainsAny(v.Incoming, "/\x00") || v.Incoming[0] == '.' {
		return nil, fmt.Errorf("%w: invalid name for a staged copy: %q", ErrOutOfRange, truncate(v.Incoming))
	}
	if old.Incoming == v.Incoming {
		return nil, nil
	}

	if err := v.TakeOver.Validate(); err != nil {
		return nil, err
	}
	if err := d.VolumeImportable(v.Key); err != nil {
		return nil, err
	}
	if n, ok := d.Node(v.Node); !ok || n.Status.gone() {
		return nil, fmt.Errorf("%w: %q", ErrNodeDown, truncate(v.Node))
	}
	if old.Epoch != v.Epoch {
		return nil, fmt.Errorf("%w: volume %s is at epoch %d, not %d", ErrStale, v.Key, old.Epoch, v.Epoch)
	}

	if !recorded {
		d.addVolume(v.Key, "", VolumeNew)
	}

	d.keepStandbyCopiesOfLost(old)
	r := d.editVolume(v.Key)
	d.setOwner(r, v.Node, VolumeExpected)
	r.Incoming, r.Replaces = v.Incoming, old.Epoch
	r.TakeOver = v.TakeOver
	d.addVolumeEvent("volume-imported", v.Key, v.Node, v.Key)
	return nil, nil
}

// CountVolumes records the counts that Node has synced to the markers of its volumes.
type CountVolumes struct {
	Node    string          `json:"node" level:"20"`
	At      int64           `json:"at"`
	Volumes []CountedVolume `json:"volumes"`
}

// CountedVolume is one entry of CountVolumes.
type CountedVolume struct {
	Key    string `json:"key"`
	Epoch  uint64 `json:"epoch"`
	Number uint64 `json:"number"`
}

// AcceptVolume makes the directory of a volume that went back in time that of a new epoch, so the newer
// directory is not mounted if it returns. Epoch is the one that the user saw.
type AcceptVolume struct {
	Key   string `json:"key" level:"20"`
	Epoch uint64 `json:"epoch"`
	By    string `json:"by,omitempty"`
}

// Kind implements Command.
func (CountVolumes) Kind() Kind { return KindCountVolumes }
func (AcceptVolume) Kind() Kind { return KindAcceptVolume }

func (c AcceptVolume) author() string { return c.By }

func (c CountVolumes) apply(d *draft) (any, error) {
	for _, counted := range c.Volumes {
		r, _ := d.Volume(counted.Key)
		if r.CountedBy(c.Node) && r.Epoch == counted.Epoch && counted.Number > r.Count.Number {
			d.editVolume(r.Key).Count = VolumeCount{Number: counted.Number, At: c.At}
		}
	}
	return nil, nil
}

func (c AcceptVolume) apply(d *draft) (any, error) {
	r, ok := d.Volume(c.Key)
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchVolume, truncate(c.Key))
	}

	h, _ := d.dataRollbackOf(c.Key)
	if err := cmp.Or(d.CheckNoDataRollback(h.Project), d.checkNotRestoring(c.Key)); err != nil {
		return nil, err
	}

	switch {
	case !r.Outdated:
		return nil, nil
	case r.Epoch != c.Epoch:
		return nil, fmt.Errorf("%w: volume %s is at epoch %d, not %d", ErrStale, c.Key, r.Epoch, c.Epoch)
	case r.Moving():
		return nil, d.Copyable(r)
	case !d.nodeUp(r.Node): // it may return with another directory than the user has seen
		return nil, fmt.Errorf("%w: volume %s is on %s: start that node first", ErrNodeDown, c.Key, r.Node)
	}

	d.setOwner(d.editVolume(c.Key), r.Node, VolumeExpected)
	d.addVolumeEvent("volume-accepted", c.Key, r.Node, c.Key+" "+r.OutdatedReason())
	d.retryVolumeRows(c.Key)
	return nil, nil
}

// retryVolumeRows ends the backoff of the containers that could not start on a volume.
func (d *draft) retryVolumeRows(key string) {
	for _, row := range d.VolumeRows(key) {
		if row.Desired == Running && row.Observed == Stopped {
			d.pause(row, "the directory of volume "+key+" has changed")
		}
	}
	d.resumeAll()
}

// ConfirmLease records that the owner of a volume enforces the delay that the specs ask for. A Delay
// of 0 withdraws the promise. The owner enforces the shorter of the old and the new delay until this
// command is committed.
type ConfirmLease struct {
	Key   string           `json:"key" level:"14"`
	Node  string           `json:"node"`
	Epoch uint64           `json:"epoch"`
	Delay appspec.Duration `json:"delay,omitempty"`
}

// Kind implements Command.
func (ConfirmLease) Kind() Kind { return KindConfirmLease }

func (c ConfirmLease) apply(d *draft) (any, error) {
	r, ok := d.Volume(c.Key)
	if !ok || r.Node != c.Node || r.Epoch != c.Epoch {
		return nil, fmt.Errorf("%w: node %s does not own epoch %d of volume %s", ErrStale, c.Node, c.Epoch, c.Key)
	}
	if wanted := d.WantedLease(c.Key); wanted != time.Duration(c.Delay) {
		return nil, fmt.Errorf("%w: the lease of volume %s is for %s, not %s", ErrStale, c.Key, appspec.FormatDuration(wanted), appspec.FormatDuration(time.Duration(c.Delay)))
	}
	switch {
	case d.ConfirmedLease(c.Key) == time.Duration(c.Delay):
	case c.Delay == 0:
		d.editBackup(c.Key).Lease = VolumeLease{}
	default:
		d.editBackup(c.Key).Lease = VolumeLease{Epoch: c.Epoch, Delay: c.Delay}
	}
	return nil, nil
}
