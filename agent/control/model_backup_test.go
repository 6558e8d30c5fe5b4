package control

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
)

// uploadRetry is the wait after a checkpoint has failed to upload, in ms.
const uploadRetry = 10_000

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
	m.checkUploadIsDue(b, b.AwaitsUpload())
	switch has := content.id == b.Standby.ID; {
	case has == b.Standby.Missing:
		n.report(fsm.ObserveStandby{Key: b.Key, ID: b.Standby.ID, Node: n.id, Missing: !has})
	case !has || n.noRepository || n.storage.retained[b.Key] == backup.id:
	case b.AwaitsUpload():
		if m.repository.find(backup.id).id == "" {
			m.repository, m.data.backups[backup.id] = append(m.repository, backup), backup.copy
			slices.SortStableFunc(m.repository, func(a, b modelBackup) int { return cmp.Compare(b.at, a.at) })
		}
		n.report(fsm.ReportBackup{Key: b.Key, Node: n.id, Repository: n.view.BackupRepository.ID, Series: backup.series,
			Stored: fsm.StoredBackup{ID: backup.id, Copy: backup.copy, At: backup.at}})
	case b.Standby.ID == b.History.Newest.Copy:
		n.storage.retained[b.Key] = backup.id
		n.deleteExpired(backup)
	}
}

// storeCheckpoints uploads this node's copies for checkpoints. One that a later copy has overwritten is lost.
func (n *modelNode) storeCheckpoints() {
	m := n.m
	for _, c := range n.view.History(modelProject).Checkpoints {
		for _, v := range c.Volumes {
			if c.Canceled || v.Copy.Node != n.id || v.Backup != "" || v.Lost {
				continue
			}
			b, _ := n.view.BackupRecord(v.Key)
			content := n.storage.standby[slotKey{v.Key, v.Copy.Slot}]
			backup := modelBackup{id: fmt.Sprintf("%s-%s", v.Key, fsm.CheckpointName(c.ID)), key: v.Key,
				series: cmp.Or(b.History.Series, v.Copy.ID), copy: v.Copy.ID, at: v.Copy.At, version: content.version}
			report := fsm.ReportCheckpoint{Project: modelProject, ID: c.ID, Key: v.Key, Node: n.id}
			switch stored := m.checkpoints.find(backup.id).id != ""; {
			case m.now < c.Failure.At+uploadRetry:
				continue
			case n.noRepository:
				report.Error, report.Failures = "the repository does not respond", c.Failure.Count+1
				m.stats.paths["failed upload"]++
			case stored:
				report.Backup, report.Series = backup.id, backup.series
			case content.id != v.Copy.ID:
				report.Error, report.Lost = "the copy is gone", true
				m.stats.paths["lost checkpoint"]++
			default: // the next pass reports it
				m.checkpoints, m.data.backups[backup.id], m.busy = append(m.checkpoints, backup), backup.copy, true
				continue
			}
			n.report(report)
		}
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
