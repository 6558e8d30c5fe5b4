package fsm

import (
	"fmt"
	"slices"
	"strings"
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
// nothing where the volume has a record.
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
}

// StopService stops all containers of a service while keeping the service and its data, or starts
// it again.
type StopService struct {
	Service string `json:"service" level:"11"`
	Stopped bool   `json:"stopped,omitempty"`
	By      string `json:"by,omitempty"`
}

// Kind implements Command.
func (ReportVolumes) Kind() Kind { return KindReportVolumes }
func (ShareVolumes) Kind() Kind  { return KindShareVolumes }
func (RemoveVolume) Kind() Kind  { return KindRemoveVolume }
func (ExpectVolume) Kind() Kind  { return KindExpectVolume }
func (ImportVolume) Kind() Kind  { return KindImportVolume }
func (StopService) Kind() Kind   { return KindStopService }

func (c RemoveVolume) author() string { return c.By }
func (c ExpectVolume) author() string { return c.By }
func (c ImportVolume) author() string { return c.By }
func (c StopService) author() string  { return c.By }

func checkVolumeKey(key string) error {
	if _, _, ok := ParseVolumeKey(key); !ok {
		return fmt.Errorf("%w: invalid volume name %q: expected a name such as db-data, or db-data.2 for a replica", ErrOutOfRange, truncate(key))
	}
	return nil
}

func (c ReportVolumes) apply(d *draft) (any, error) {
	i, ok := findNode(d.Nodes, c.Node)
	if !ok {
		return nil, fmt.Errorf("%w: %q", ErrNoSuchNode, c.Node)
	}
	found := map[string]FoundDirectory{}
	for _, f := range c.Directories {
		if err := checkVolumeKey(f.Key); err != nil {
			return nil, err
		}
		found[f.Key] = f
	}
	if d.Nodes[i].VolumesUnknown {
		d.Nodes, d.Changed = slices.Clone(d.Nodes), d.index
		d.Nodes[i].VolumesUnknown = false
	}
	if next := c.merge(&d.State, found); !slices.Equal(next, d.Directories) {
		d.Directories, d.Changed = next, d.index
	}
	for _, r := range d.Volumes {
		if r.Node == c.Node && r.Index <= c.Seen {
			f, present := found[r.Key]
			d.confirmVolume(r, present && f.Epoch == r.Epoch)
		}
	}
	d.trackVolumes()
	return nil, nil
}

// merge returns the state's directories with those of the reporting node replaced. A removal
// request stays until a node at its location has seen the request and finds the directory gone.
func (c ReportVolumes) merge(s *State, found map[string]FoundDirectory) []VolumeDirectory {
	var next []VolumeDirectory
	ordered := map[string]bool{}
	for _, dir := range s.Directories {
		f, present := found[dir.Key]
		removed := !present || f.Epoch >= dir.Remove // the current directory is newer than the request
		if dir.Remove == 0 && dir.Node == c.Node || dir.Remove != 0 && removed && dir.Remove <= c.Seen && s.SameLocation(dir.Node, c.Node) {
			continue
		}
		ordered[dir.Key] = ordered[dir.Key] || dir.Node == c.Node
		next = append(next, dir)
	}
	for key, f := range found {
		if !ordered[key] {
			next = append(next, VolumeDirectory{Key: key, Node: c.Node, Empty: f.Empty, Epoch: f.Epoch})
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
		ready.State, ready.Missing, ready.Index = VolumeReady, false, d.index
	case present && r.Missing:
		d.editVolume(r.Key).Missing = false
		d.addEvent("volume-found", "", 0, r.Node, r.Key)
	case !present && !r.Missing && r.State != VolumeNew:
		d.editVolume(r.Key).Missing = true
		d.addEvent("volume-missing", "", 0, r.Node, r.Key+": the node does not have its data")
	}
}

func (c ShareVolumes) apply(d *draft) (any, error) {
	a, okA := findNode(d.Nodes, c.Node)
	b, okB := findNode(d.Nodes, c.With)
	if !okA || !okB || a == b {
		return nil, fmt.Errorf("%w: %q and %q are not two nodes", ErrNoSuchNode, truncate(c.Node), truncate(c.With))
	}
	if d.SameLocation(c.Node, c.With) == c.Shared {
		return nil, nil
	}
	d.Nodes, d.Changed = slices.Clone(d.Nodes), d.index
	d.Nodes[a].setShared(c.With, c.Shared)
	d.Nodes[b].setShared(c.Node, c.Shared)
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

// forgetVolumesOf drops what a node that is being removed has reported. Its volumes pass to a node
// with the same directory if there is one; else they keep waiting for it.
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

// reassign names another node of the same location as the owner. The directory stays the same.
func (d *draft) reassign(key, node string) {
	r := d.editVolume(key)
	r.Node, r.Index = node, d.index
}

func (c RemoveVolume) apply(d *draft) (any, error) {
	if err := d.VolumeRemovable(c.Key, c.Node); err != nil {
		return nil, err
	}
	dirs := slices.Clone(d.Directories)
	for _, r := range d.Volumes {
		if _, member := d.Node(r.Node); member && c.Node == "" && keyCovers(c.Key, r.Key) {
			dir := VolumeDirectory{Key: r.Key, Node: r.Node} // it may not have been reported yet
			if i, reported := slices.BinarySearchFunc(dirs, dir, compareDirectories); !reported {
				dirs = slices.Insert(dirs, i, dir)
			}
		}
	}
	for i, dir := range dirs {
		if keyCovers(c.Key, dir.Key) && dir.Remove == 0 && (c.Node == "" || d.SameLocation(dir.Node, c.Node)) {
			dirs[i].Remove = d.index
		}
	}
	d.Directories = dirs
	d.Volumes = filter(d.Volumes, func(r VolumeRecord) bool { return c.Node != "" || !keyCovers(c.Key, r.Key) })
	d.addEvent("volume-removed", "", 0, c.Node, c.Key)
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
	name, replica, _ := ParseVolumeKey(key)
	if users := s.VolumeUsers(name); len(users) > 0 && node == "" && replica == 0 {
		return fmt.Errorf("%w: volume %s is in use by %s: remove it from the spec, or 'orchctl delete' the service first", ErrVolumeConflict, key, strings.Join(users, ", "))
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
	}
	for _, r := range records {
		switch {
		case r.Moving():
			return fmt.Errorf("%w: volume %s is moving to %s: try again when the move has finished", ErrVolumeConflict, r.Key, r.Move.To)
		case node != "" && at(r.Node):
			return fmt.Errorf("%w: the directory on %s is volume %s itself: omit the node to remove the volume", ErrVolumeConflict, node, r.Key)
		}
	}
	return nil
}

func (c ExpectVolume) apply(d *draft) (any, error) {
	if err := checkVolumeKey(c.Key); err != nil {
		return nil, err
	}
	if _, recorded := d.Volume(c.Key); recorded || len(d.VolumeRows(c.Key)) > 0 {
		return nil, nil
	}
	d.addVolume(c.Key, truncate(c.Project), VolumeExpected)
	d.addEvent("volume-expected", "", 0, "", c.Key)
	d.trackVolumes()
	return nil, nil
}

// VolumeImportable returns why ImportVolume would refuse a key, or nil.
func (s *State) VolumeImportable(key string) error {
	if err := checkVolumeKey(key); err != nil {
		return err
	}
	name, replica, _ := ParseVolumeKey(key)
	record, recorded := s.Volume(key)
	if rows := s.VolumeRows(key); len(rows) > 0 {
		return fmt.Errorf("%w: volume %s is in use by %s/%d: run 'orchctl stop %[3]s' first", ErrVolumeConflict, key, rows[0].Service, rows[0].Number)
	}
	if service := s.VolumeTask(key); service != "" {
		return fmt.Errorf("%w: volume %s is in use by the before command of %s", ErrVolumeConflict, key, service)
	}
	if record.Moving() {
		return fmt.Errorf("%w: volume %s is moving to %s: try again when the move has finished", ErrVolumeConflict, key, record.Move.To)
	}
	if slices.ContainsFunc(s.Volumes, func(r VolumeRecord) bool { return r.Name() == name && (r.Scope() == ScopeReplica) != (replica > 0) }) {
		return fmt.Errorf("%w: volume %s has a different scope: use the name that 'orchctl volume ls' shows", ErrVolumeConflict, name)
	}
	for _, sv := range s.Services {
		if v, uses := sv.Spec.Volume(name); uses && !recorded && (v.Scope != ScopeReplica || replica == 0) {
			return fmt.Errorf("%w: service %s does not mount %s as a volume of scope cluster or replica: declare its scope first", ErrVolumeConflict, sv.Name, key)
		}
	}
	return nil
}

func (c ImportVolume) apply(d *draft) (any, error) {
	old, recorded := d.Volume(c.Key)
	if c.Incoming == "" || len(c.Incoming) > MaxReason || strings.ContainsAny(c.Incoming, "/\x00") || c.Incoming[0] == '.' {
		return nil, fmt.Errorf("%w: invalid name for a staged copy: %q", ErrOutOfRange, truncate(c.Incoming))
	}
	if old.Incoming == c.Incoming {
		return nil, nil
	}
	if err := d.VolumeImportable(c.Key); err != nil {
		return nil, err
	}
	if n, ok := d.Node(c.Node); !ok || n.Status.gone() {
		return nil, fmt.Errorf("%w: %q", ErrNodeDown, truncate(c.Node))
	}
	if old.Epoch != c.Epoch {
		return nil, fmt.Errorf("%w: volume %s is at epoch %d, not %d", ErrStale, c.Key, old.Epoch, c.Epoch)
	}
	if !recorded {
		d.addVolume(c.Key, "", VolumeNew)
	}
	r := d.editVolume(c.Key)
	d.setOwner(r, c.Node, VolumeExpected)
	r.Incoming, r.Replaces = c.Incoming, old.Epoch
	d.addEvent("volume-imported", "", 0, c.Node, c.Key)
	return nil, nil
}

func (c StopService) apply(d *draft) (any, error) {
	s, err := d.editService(c.Service)
	switch {
	case err != nil || s.Stopped == c.Stopped:
		return nil, err
	case s.Removing:
		return nil, fmt.Errorf("%w: %q is being deleted", ErrNoSuchService, c.Service)
	}
	s.Stopped, s.Index = c.Stopped, d.index
	kind := "service-started"
	if c.Stopped {
		kind = "service-stopped"
		if nodes := d.nodesOf(c.Service); len(nodes) > 0 {
			s.LastNodes = nodes
		}
	}
	d.addEvent(kind, c.Service, 0, "", "")
	return nil, nil
}

// nodesOf lists the nodes that have a container of a service, not counting stand-ins.
func (s *State) nodesOf(service string) (nodes []string) {
	for _, row := range s.rows(service) {
		if !row.StandIn && !slices.Contains(nodes, row.Node) {
			nodes = append(nodes, row.Node)
		}
	}
	return nodes
}
