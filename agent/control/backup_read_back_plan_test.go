package control

import (
	"slices"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

const hoursPerWeek = 7 * 24

// newReadBackModel gives volume a that backup. Volume b keeps its verify command.
func newReadBackModel(t *testing.T, backup appspec.Backup) *verifyModel {
	m := newVerifyModel(t, true)
	m.s.Level = fsm.IntegrityLevel
	m.setBackupOfA(backup)
	return m
}

func (m *verifyModel) setBackupOfA(backup appspec.Backup) {
	_, volume, _ := m.s.BackupOwner("a")
	*volume.Backup = backup
}

// planReads proposes each action twice, as two leaders might, and returns the run in progress.
func (m *verifyModel) planReads() (string, fsm.ReadBackRun) {
	plan := planReadBacks(m.s, m.now)
	for _, a := range slices.Concat(plan, plan) {
		m.tryApply(a.Command)
	}
	return m.s.RunningReadBack()
}

// hoursOfReads lets time pass, and returns the hours in which each key was read.
func (m *verifyModel) hoursOfReads(hours int, result fsm.ReadBackResult) map[string][]int {
	reads := map[string][]int{}
	for hour := range hours {
		if key, run := m.planReads(); run.ID != 0 {
			m.tryApply(fsm.EndReadBack{Key: key, Run: run.ID, Node: run.Node, Result: result, Reason: "read"})
			reads[key] = append(reads[key], hour)
		}
		m.now += time.Hour.Milliseconds()
	}
	return reads
}

func (m *verifyModel) failsVerification(key string) bool {
	return slices.ContainsFunc(m.s.BackupStages(key, m.now), func(s fsm.BackupStage) bool {
		return s.Name == fsm.StageVerification && s.Overdue && s.Failure.Count > 0
	})
}

func TestBackupsWithoutACommandAndTheExportAreReadWeekly(t *testing.T) {
	m := newReadBackModel(t, appspec.Backup{})
	m.s.Export.ID = "export"
	reads := m.hoursOfReads(2*hoursPerWeek, fsm.ReadBackWhole)
	for _, key := range []string{"a", fsm.ExportKey} {
		if hours := reads[key]; len(hours) != 2 || hours[1]-hours[0] != hoursPerWeek {
			t.Errorf("%s was read in hours %v, want twice, a week apart", key, hours)
		}
	}
	if len(reads["b"]) > 0 {
		t.Error("b was read back, although it has a verify command")
	}
}

func TestNothingIsReadBackBelowItsLevel(t *testing.T) {
	m := newReadBackModel(t, appspec.Backup{})
	m.lowerLevel(fsm.DeploymentLevel)
	if plan := planReadBacks(m.s, m.now); len(plan) > 0 || m.tryApply(fsm.RequestVerification{Key: "a"}) {
		t.Errorf("plan = %+v, want none, and a refused request", plan)
	}
}

func TestReadBackOffReadsOnlyOnRequest(t *testing.T) {
	m := newReadBackModel(t, appspec.Backup{ReadBack: "off"})
	m.tryApply(fsm.RequestVerification{Key: "a"})
	if hours := m.hoursOfReads(2*hoursPerWeek, fsm.ReadBackDamaged)["a"]; !slices.Equal(hours, []int{0}) {
		t.Errorf("read in hours %v, want only at the request", hours)
	}
}

func TestOnlyDamageFailsTheVerificationUntilAReadPasses(t *testing.T) {
	m := newReadBackModel(t, appspec.Backup{})
	retries := []int{0, 1, 3, 7, 15}
	for _, step := range []struct {
		result fsm.ReadBackResult
		hours  []int
		fails  bool
	}{
		{fsm.ReadBackUnread, retries, false},
		{fsm.ReadBackDamaged, retries, true},
		{fsm.ReadBackGone, retries, true},
		{fsm.ReadBackWhole, []int{0}, false},
	} {
		m.tryApply(fsm.RequestVerification{Key: "a"})
		hours := m.hoursOfReads(24, step.result)["a"]
		if fails := m.failsVerification("a"); fails != step.fails || !slices.Equal(hours, step.hours) {
			t.Errorf("read in hours %v, fails = %t; want %+v", hours, fails, step)
		}
	}
}

func TestDamageInARestoreCountsIfItRepeats(t *testing.T) {
	for _, result := range []fsm.ReadBackResult{fsm.ReadBackWhole, fsm.ReadBackGone, fsm.ReadBackDamaged} {
		m := newReadBackModel(t, appspec.Backup{ReadBack: "off"})
		m.tryApply(fsm.SuspectBackup{Key: "b", Node: "n1", Backup: "older"})
		if _, run := m.planReads(); run.Suspect != "older" {
			t.Fatalf("run = %+v, want one of the restored backup", run)
		}
		hours := m.hoursOfReads(5, result)["b"]
		state := m.s.ReadBack("b")
		if len(hours) != 1 || state.Passed != 0 || m.failsVerification("b") != (result == fsm.ReadBackDamaged) {
			t.Errorf("%s: read in hours %v, state = %+v", result, hours, state)
		}
		m.plan()
		m.finish("b", true)
		if m.failsVerification("b") {
			t.Errorf("%s: the failure outlasts a verify command that has passed", result)
		}
	}
}

func TestOneReadBackRunsWithoutALimitUntilItsNodeIsDown(t *testing.T) {
	m := newReadBackModel(t, appspec.Backup{})
	m.s.Export.ID = "export"
	m.tryApply(fsm.RequestVerification{Key: "a"})
	_, first := m.planReads()
	m.now += 4 * hoursPerWeek * time.Hour.Milliseconds()
	if _, run := m.planReads(); run != first || m.s.Export.ReadBack.Run.ID != 0 {
		t.Fatalf("run = %+v, export = %+v; want only %+v", run, m.s.Export, first)
	}
	m.s.Nodes[slices.IndexFunc(m.s.Nodes, func(n fsm.Node) bool { return n.ID == first.Node })].Status = fsm.NodeDead
	m.planReads()
	if key, run := m.planReads(); key != "a" || !run.Requested || run.Node == first.Node {
		t.Errorf("run of %s = %+v, want the requested one on another node", key, run)
	}
}

func TestTurningReadBackOffEndsARun(t *testing.T) {
	m := newReadBackModel(t, appspec.Backup{})
	m.planReads()
	m.now += hoursPerWeek * time.Hour.Milliseconds()
	_, before := m.planReads()
	m.setBackupOfA(appspec.Backup{ReadBack: "off"})
	if _, after := m.planReads(); before.ID == 0 || after.ID != 0 {
		t.Errorf("runs = %+v and %+v, want one and then none", before, after)
	}
}

func TestDamagedExportIsReadAgainAfterARequestedOne(t *testing.T) {
	m := newReadBackModel(t, appspec.Backup{ReadBack: "off"})
	m.s.BackupRepository.Export = true
	m.s.Export = fsm.ExportRecord{ID: "old", ReadBack: fsm.ReadBack{Damage: fsm.BackupFailure{At: m.now, Count: 9}}}
	m.tryApply(fsm.RequestExport{By: "alice"})
	early := m.hoursOfReads(2, fsm.ReadBackDamaged)
	m.tryApply(fsm.ReportExport{Node: "n1", Repository: "r", Index: m.s.Applied, ID: "new"})
	if later := m.hoursOfReads(5, fsm.ReadBackDamaged); len(early) > 0 || len(later[fsm.ExportKey]) != 1 {
		t.Errorf("reads = %v and %v, want one, after the export was stored", early, later)
	}
}

func TestDamagedExportIsNotReadWhileAUserWaitsForAnother(t *testing.T) {
	m := newReadBackModel(t, appspec.Backup{})
	m.s.BackupRepository.Export = true
	m.s.Export = fsm.ExportRecord{ID: "old", ReadBack: fsm.ReadBack{Damage: fsm.BackupFailure{At: m.now, Count: 2}}}
	m.tryApply(fsm.RequestExport{By: "alice"})
	if hours := m.hoursOfReads(5, fsm.ReadBackDamaged)[fsm.ExportKey]; len(hours) > 0 {
		t.Errorf("the old export was read in hours %v, want never", hours)
	}
}

func TestOnlyTheFirstBackupAfterDamageIsReadAtOnce(t *testing.T) {
	m := newReadBackModel(t, appspec.Backup{ReadBack: "off"})
	m.tryApply(fsm.RequestVerification{Key: "a"})
	m.hoursOfReads(1, fsm.ReadBackDamaged)

	for i, want := range []int{1, 0} {
		stored := fsm.StoredBackup{ID: "new", Copy: m.s.Applied}
		m.tryApply(fsm.ReportBackup{Key: "a", Node: "n1", Repository: "r", Series: 1, Stored: stored})
		if hours := m.hoursOfReads(3, fsm.ReadBackDamaged)["a"]; len(hours) != want {
			t.Errorf("backup %d was read in hours %v, want %d reads", i+1, hours, want)
		}
	}
}

func TestDeletedBackupStartsOneCopy(t *testing.T) {
	m := newReadBackModel(t, appspec.Backup{})
	volume, _ := m.s.Volume("a")
	m.s.Backups[0].Standby.Epoch = volume.Epoch
	isDue := func() bool { return standbyDueAt(m.s, "a", m.record("a").Standby.Node) <= m.now }

	m.tryApply(fsm.ReportBackup{Key: "a", Node: "n1", Repository: "r", Error: "deleted", Failures: 1})
	m.tryApply(fsm.RequestVerification{Key: "a"})
	_, run := m.planReads()
	m.tryApply(fsm.EndReadBack{Key: "a", Run: run.ID, Node: run.Node, Result: fsm.ReadBackDamaged})
	if !isDue() {
		t.Error("no copy is due, although the backup is deleted")
	}

	m.s.Backups[0].Standby.ID++
	if isDue() {
		t.Error("another copy is due, although one waits for its upload")
	}
}
