package control

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
)

// modelBackup is a snapshot in the repository.
type modelBackup struct {
	id, key      string
	series, copy uint64
	at           int64
	version      int
}

// modelRepository holds the backups, newest first.
type modelRepository []modelBackup

func (r modelRepository) find(id string) modelBackup {
	if i := slices.IndexFunc(r, func(b modelBackup) bool { return b.id == id }); i >= 0 {
		return r[i]
	}
	return modelBackup{}
}

// seriesOf returns the backups of the same volume, which excludes an earlier one of that name.
func (r modelRepository) seriesOf(backup modelBackup) modelRepository {
	return slices.DeleteFunc(slices.Clone(r), func(b modelBackup) bool { return b.key != backup.key || b.series != backup.series })
}

// storeBackup uploads this node's standby copy, and applies keep once the state has recorded that.
func (n *modelNode) storeBackup(b fsm.BackupRecord) {
	m, content := n.m, n.storage.standby[slotKey{b.Key, b.Standby.Slot}]
	backup := modelBackup{id: fmt.Sprintf("%s-%d", b.Key, b.Standby.ID), key: b.Key, series: cmp.Or(b.History.Series, b.Standby.ID),
		copy: b.Standby.ID, at: b.Standby.At, version: content.version}
	switch has := content.id == b.Standby.ID; {
	case has == b.Standby.Missing:
		n.report(fsm.ObserveStandby{Key: b.Key, ID: b.Standby.ID, Node: n.id, Missing: !has})
	case !has || n.storage.retained[b.Key] == backup.id:
	case b.Standby.ID > b.History.Newest.Copy:
		if m.repository.find(backup.id).id == "" {
			m.repository, m.data.backups[backup.id] = append(m.repository, backup), backup.copy
			slices.SortStableFunc(m.repository, func(a, b modelBackup) int { return cmp.Compare(b.at, a.at) })
		}
		n.report(fsm.ReportBackup{Key: b.Key, Node: n.id, Repository: n.view.BackupRepository.ID, Series: backup.series,
			Stored: fsm.StoredBackup{ID: backup.id, Copy: backup.copy, At: backup.at}})
	default:
		n.storage.retained[b.Key] = backup.id
		n.deleteExpired(backup)
	}
}

// deleteExpired counts from the stored backup, like restic.Expired.
func (n *modelNode) deleteExpired(stored modelBackup) {
	_, volume, declared := n.m.s.BackupOwner(stored.key) // the node catches up first
	if !declared || !n.hasLeader() {
		return
	}
	candidates := slices.DeleteFunc(n.m.repository.seriesOf(stored), func(b modelBackup) bool { return b.copy > stored.copy })
	var times []time.Time
	for _, b := range candidates {
		times = append(times, time.UnixMilli(b.at))
	}
	for _, i := range volume.Backup.Keep.Expired(times) {
		n.m.checkBackupDeletion(n, candidates[i])
		n.m.repository = slices.DeleteFunc(n.m.repository, func(b modelBackup) bool { return b == candidates[i] })
	}
}
