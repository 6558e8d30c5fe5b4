package fsm

import "orch/fsm/appspec"

// BackupHistory is what the cluster remembers of a volume's backups. The repository has the list.
type BackupHistory struct {
	Newest  StoredBackup  `json:"newest,omitzero"`
	Failure BackupFailure `json:"failure,omitzero"`
	// PruneFailure is the last failure to delete expired backups.
	PruneFailure BackupFailure `json:"prune_failure,omitzero"`
	// Series is the ID of the first copy that was stored. It tells this volume's backups from those
	// of a removed volume that had the same name.
	Series uint64 `json:"series,omitempty"`
	// Keep is the retention under which Newest was stored. It outlives the service that declared it.
	Keep appspec.Retention `json:"keep,omitempty" level:"18"`
	// ReadBack is the state of the regular reading of the newest backup.
	ReadBack ReadBack `json:"read_back,omitzero" level:"20"`
}

// StoredBackup is a standby copy that was stored in the repository.
type StoredBackup struct {
	ID   string `json:"id"`   // restic's snapshot ID
	Copy uint64 `json:"copy"` // the StandbyCopy.ID
	At   int64  `json:"at"`   // the StandbyCopy.At
	// Warning names the files that restic does not restore as they are.
	Warning string `json:"warning,omitempty" level:"18"`
}
