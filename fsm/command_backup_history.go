package fsm

import "fmt"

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
