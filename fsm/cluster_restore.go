package fsm

// ClusterRestore is a restore of another cluster's backups that has not ended, or a rehearsal of one,
// which never does.
type ClusterRestore struct {
	// Repository is the BackupRepository.ID. Nothing is written there meanwhile.
	Repository string `json:"repository"`
	Cluster    string `json:"cluster"`
	Rehearsal  bool   `json:"rehearsal,omitempty"`
}

// RepositoryReadOnly reports whether the cluster has a repository that it must not change.
func (s *State) RepositoryReadOnly() bool {
	return s.BackupRepository != nil && s.BackupRepository.ID == s.ClusterRestore.Repository
}

// StoresBackups reports whether the cluster has a repository that it writes to.
func (s *State) StoresBackups() bool { return s.BackupRepository != nil && !s.RepositoryReadOnly() }
