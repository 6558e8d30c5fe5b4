package fsm

// BackupHistory is what the cluster remembers of a volume's backups. The repository has the list.
type BackupHistory struct {
	Newest  StoredBackup  `json:"newest,omitzero"`
	Failure BackupFailure `json:"failure,omitzero"`
}

// StoredBackup is a standby copy that was stored in the repository.
type StoredBackup struct {
	ID   string `json:"id"`   // restic's snapshot ID
	Copy uint64 `json:"copy"` // the StandbyCopy.ID
	At   int64  `json:"at"`   // the StandbyCopy.At
}
