package fsm

import (
	"fmt"
	"slices"
)

// SetBackupRepository sets the repository, or changes how it is reached.
type SetBackupRepository struct {
	Repository BackupRepository `json:"repository" level:"14"`
	// Replaces is the repository that the proposer saw, if there was one.
	Replaces BackupRepository `json:"replaces,omitzero"`
	By       string           `json:"by,omitempty"`
}

// Kind implements Command.
func (SetBackupRepository) Kind() Kind { return KindSetBackupRepository }

func (c SetBackupRepository) author() string { return c.By }

func (c SetBackupRepository) apply(d *draft) (any, error) {
	var old BackupRepository
	if d.BackupRepository != nil {
		old = *d.BackupRepository
	}

	r := c.Repository
	switch {
	case r.ID == "" || len(r.ID) > maxResticID || r.Location == "" || r.Password == "":
		return nil, fmt.Errorf("%w: a backup repository needs an ID, a location and a password", ErrOutOfRange)
	case r == old:
		return nil, nil
	case c.Replaces != old:
		return nil, fmt.Errorf("%w: the backup repository", ErrStale)
	}

	d.BackupRepository, d.Changed = &c.Repository, d.index
	if c.Repository.ID != old.ID { // it has none of the recorded backups
		d.Backups = slices.Clone(d.Backups)
		for i := range d.Backups {
			d.Backups[i].History = BackupHistory{Series: d.Backups[i].History.Series}
		}
	}

	if c.Repository.ID != old.ID || !c.Repository.Export {
		d.Export = ExportRecord{}
	}

	old.PasswordPending = c.Repository.PasswordPending // a change of this alone gets no event
	if old != c.Repository {
		d.addEvent("backup-repository-set", "", 0, "", c.Repository.Location)
	}

	return nil, nil
}

// ReportBackup is a node's report that it has stored a standby copy, or has failed to.
type ReportBackup struct {
	Key  string `json:"key" level:"14"`
	Node string `json:"node"`
	// Repository is the BackupRepository.ID that the node used.
	Repository string       `json:"repository"`
	Stored     StoredBackup `json:"stored,omitzero"`
	Series     uint64       `json:"series,omitempty"`
	// Error is why nothing was stored. Failures is the new BackupFailure.Count.
	Error    string `json:"error,omitempty"`
	Failures int    `json:"failures,omitempty"`
}

// Kind implements Command.
func (ReportBackup) Kind() Kind { return KindReportBackup }

func (r ReportBackup) apply(d *draft) (any, error) {
	old, err := d.historyIn(r.Repository, r.Key)
	switch {
	case err != nil:
		return nil, err
	case r.Error != "":
		if r.Failures <= old.Failure.Count {
			return nil, nil
		}
		if old.Failure.Count == 0 {
			d.addCausedEvent(Event{Kind: "backup-failed", Node: r.Node, Volume: r.Key}, CauseOther,
				fmt.Sprintf("volume %s: %s", r.Key, r.Error))
		}
		d.editBackup(r.Key).History.Failure = BackupFailure{At: d.Stamp, Count: r.Failures, Reason: truncate(r.Error)}
	case r.Stored.ID == "" || len(r.Stored.ID) > maxResticID || r.Series == 0:
		return nil, fmt.Errorf("%w: a stored backup needs an ID and a series", ErrOutOfRange)
	case r.Stored.Copy > old.Newest.Copy:
		h := &d.editBackup(r.Key).History
		r.Stored.Warning = truncate(r.Stored.Warning)
		h.Newest = r.Stored
		h.Series = r.Series
		h.Failure = BackupFailure{}
		if _, v, declared := d.BackupOwner(r.Key); declared && d.AtLevel() >= ProjectLevel {
			h.Keep = d.currentRetention(v.Name)
		}
	}

	return nil, nil
}

// ReportPrune is a node's report that it has failed to delete a volume's expired backups, or has
// succeeded again.
type ReportPrune struct {
	Key        string `json:"key" level:"14"`
	Node       string `json:"node"`
	Repository string `json:"repository"`
	// Error is empty after a success. Failures is the new BackupFailure.Count.
	Error    string `json:"error,omitempty"`
	Failures int    `json:"failures,omitempty"`
}

// Kind implements Command.
func (ReportPrune) Kind() Kind { return KindReportPrune }

func (r ReportPrune) apply(d *draft) (any, error) {
	old, err := d.historyIn(r.Repository, r.Key)
	switch {
	case err != nil:
		return nil, err
	case r.Error == "" && old.PruneFailure.Count > 0:
		d.editBackup(r.Key).History.PruneFailure = BackupFailure{}
	case r.Error != "" && r.Failures > old.PruneFailure.Count:
		d.editBackup(r.Key).History.PruneFailure = BackupFailure{At: d.Stamp, Count: r.Failures, Reason: truncate(r.Error)}
	}
	return nil, nil
}

// historyIn returns a volume's history, unless the volume was removed or the repository replaced.
func (s *State) historyIn(repository, key string) (BackupHistory, error) {
	if s.BackupRepository == nil || s.BackupRepository.ID != repository {
		return BackupHistory{}, fmt.Errorf("%w: the backup repository was replaced", ErrStale)
	}
	record, ok := s.BackupRecord(key)
	if !ok {
		return BackupHistory{}, fmt.Errorf("%w: %q", ErrNoSuchVolume, key)
	}
	return record.History, nil
}

// RequestExport asks for an export now, even if nothing has changed.
type RequestExport struct {
	By string `json:"by" level:"18"`
}

// ReportExport is the result of an attempt to store the state with that Index. An export that lacks an
// image or a bundle has both an ID and an Error.
type ReportExport struct {
	Node       string `json:"node" level:"18"`
	Repository string `json:"repository"` // the BackupRepository.ID that the node used
	Index      uint64 `json:"index"`
	ID         string `json:"id,omitempty"`
	At         int64  `json:"at,omitempty"`
	Digest     string `json:"digest,omitempty"`
	Error      string `json:"error,omitempty"`
}

// Kind implements Command.
func (RequestExport) Kind() Kind { return KindRequestExport }
func (ReportExport) Kind() Kind  { return KindReportExport }

func (c RequestExport) author() string { return c.By }

func (c RequestExport) apply(d *draft) (any, error) {
	if !d.StoresExports() {
		return nil, fmt.Errorf("%w: the cluster stores no export: see 'orchctl backup status'", ErrOutOfRange)
	}
	d.Export.Requested, d.Changed = d.index, d.index
	return nil, nil
}

func (c ReportExport) apply(d *draft) (any, error) {
	if d.BackupRepository == nil || d.BackupRepository.ID != c.Repository {
		return nil, fmt.Errorf("%w: the backup repository was replaced", ErrStale)
	}

	e := &d.Export
	if c.Index <= e.Index { // a repetition, or the report of an earlier leader
		return nil, nil
	}

	e.Index, d.Changed = c.Index, d.index
	if c.ID != "" {
		e.ID = truncate(c.ID)
		e.At = c.At
		e.Digest = truncate(c.Digest)
	}

	if c.Error == "" {
		e.Failure = BackupFailure{}
		return nil, nil
	}

	if e.Failure.Count == 0 {
		d.addCausedEvent(Event{Kind: "backup-failed", Node: c.Node}, CauseOther, "the export: "+c.Error)
	}
	e.Failure = BackupFailure{At: d.Stamp, Count: e.Failure.Count + 1, Reason: truncate(c.Error)}
	return nil, nil
}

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
