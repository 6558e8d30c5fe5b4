package fsm

// ExportRecord is what the cluster remembers of its exports: the copies of its projects, specs and
// settings in the backup repository.
type ExportRecord struct {
	// ID is restic's ID of the newest export, At its time (ms), and Digest identifies its content.
	ID     string `json:"id,omitempty"`
	At     int64  `json:"at,omitempty"`
	Digest string `json:"digest,omitempty"`
	// Requested is the index of the last RequestExport, and Index that of the state which the last
	// attempt read.
	Requested uint64        `json:"requested,omitempty"`
	Index     uint64        `json:"index,omitempty"`
	Failure   BackupFailure `json:"failure,omitzero"`
	// ReadBack is the state of the regular reading of the newest export.
	ReadBack ReadBack `json:"read_back,omitzero" level:"20"`
}

// Pending reports whether a user waits for an attempt that has not ended.
func (e ExportRecord) Pending() bool { return e.Requested > e.Index }

// Overdue reports whether so many attempts have failed that the cluster counts as impaired.
func (e ExportRecord) Overdue() bool { return e.Failure.Count >= maxBackupFailures }

// StoresExports reports whether the leader is to store exports now.
func (s *State) StoresExports() bool { return s.StoresBackups() && s.BackupRepository.Export }
