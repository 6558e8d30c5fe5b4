package fsm

import (
	"fmt"
	"slices"
)

// RestoreOpenedBackup begins the restore that fills the volumes of an opened backup, on Node.
type RestoreOpenedBackup struct {
	Project string           `json:"project" level:"20"`
	Volumes []RestoredVolume `json:"volumes"`
	Node    string           `json:"node"`
	// Bytes is the size of the backups. Room is the free space of Node, less what has to stay free.
	Bytes int64  `json:"bytes,omitempty"`
	Room  int64  `json:"room,omitempty"`
	By    string `json:"by,omitempty"`
}

// Kind implements Command.
func (RestoreOpenedBackup) Kind() Kind { return KindRestoreOpenedBackup }

func (c RestoreOpenedBackup) author() string { return c.By }

func (c RestoreOpenedBackup) apply(d *draft) (any, error) {
	old, _ := d.Project(c.Project)
	switch {
	case !old.Preview.OpenedBackup:
		return nil, fmt.Errorf("%w: %q is not an opened backup", ErrNoSuchProject, truncate(c.Project))
	case old.Preview.Removing:
		return nil, errPreviewRemoving(old.Preview)
	case old.Preview.Data.Requested:
		return nil, nil
	}

	if err := checkRoom(c.Node, c.Bytes, d.IncomingBytes(c.Node), c.Room); err != nil {
		return nil, err
	}

	for _, v := range c.Volumes {
		if err := d.checkOpenedVolume(old, v); err != nil {
			return nil, err
		}
		d.expectPreviewVolume(c.Project, v.Key)
	}

	begin := BeginRestore{Request: fmt.Sprintf("%s/%d", c.Project, d.index), Node: c.Node, Volumes: c.Volumes}
	if _, err := begin.apply(d); err != nil {
		return nil, err
	}

	d.Restores = slices.Clone(d.Restores)
	restore := &d.Restores[len(d.Restores)-1]
	restore.OpenedBackup = c.Project
	restore.Bytes = max(0, c.Bytes)

	p, _ := d.editProject(c.Project) // it exists
	p.Preview.Data.Requested = true
	return nil, nil
}

// checkOpenedVolume allows only a backup of the parent, restored into a volume of the copy.
func (s *State) checkOpenedVolume(p Project, v RestoredVolume) error {
	if owner, _ := s.VolumeOwner(VolumeRecord{Key: v.Key}.Name()); owner != p.Name {
		return fmt.Errorf("%w: %q in %s", ErrNoSuchVolume, truncate(v.Key), p.Name)
	}
	parent := p.Preview.Parent
	owner, _ := s.VolumeOwner(VolumeRecord{Key: v.From.Key}.Name())
	isOfParent := owner == parent || s.History(parent).HasSnapshot(v.From.Key, v.From.Backup)
	if v.From.Backup == "" || !isOfParent {
		return fmt.Errorf("%w: project %s has no such backup of %q", ErrNoSuchVolume, parent, truncate(v.From.Key))
	}
	return nil
}
