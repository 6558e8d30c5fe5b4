package fsm

import (
	"fmt"
	"slices"
)

// maxResticID is the length of the ID of a restic repository or snapshot.
const maxResticID = 64

// BackupRepository is the restic repository in which the cluster stores its backups.
type BackupRepository struct {
	// ID is restic's ID of the repository.
	ID string `json:"id"`
	// Location is a directory, an S3 bucket or an SFTP URL, as restic takes it.
	Location string `json:"location"`
	Region   string `json:"region,omitempty"`
	// Password is sealed; see agent/pki.
	Password string `json:"password"`
	// Credentials are the sealed S3 or SSH keys. Without them a node uses its instance role.
	Credentials string `json:"credentials,omitempty"`
	// PasswordPending is true until a client confirms that it has printed the generated password.
	PasswordPending bool `json:"password_pending,omitempty"`
	// Export is true if the repository also gets exports, so that its password opens the services' secrets.
	Export bool `json:"export,omitempty" level:"18"`
}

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
