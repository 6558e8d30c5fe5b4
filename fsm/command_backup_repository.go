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
