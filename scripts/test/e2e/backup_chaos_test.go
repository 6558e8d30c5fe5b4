package e2e

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"orch/fsm"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// backupScenario is one case of TestBackupChaos. All cases share a cluster, in which PostgreSQL runs
// under pgbench on volume pg.
type backupScenario struct {
	cluster
	repository string
	quiesce    string
	// good is the last backup before the case. It has at least minTransfers transfers.
	good         standbyCopy
	minTransfers int
	// third has neither the volume nor its copy, and is the target of a restore.
	ownerNode, standby, third *testcluster.Node
}

// backupPhase is a phase of a backup or a restore. hold returns only when it has observed that phase,
// which then lasts until release is called. pid is the process that waits.
type backupPhase struct {
	name, quiesce string
	hold          func(*backupScenario) (pid int, release func())
	run           func(s *backupScenario, phase backupPhase, victim string)
	victims       string
}

func backupPhases() []backupPhase {
	type s = backupScenario
	backup, restore := (*s).interruptBackup, (*s).interruptRestore
	return []backupPhase{
		{"backup-live", "pause", (*s).holdLiveRound, backup, "owner standby leader"},
		{"backup-paused", "pause", (*s).holdFreeze, backup, "owner standby leader"},
		{"backup-sync", "pause", (*s).holdSync, backup, "owner standby leader"},
		{"backup-upload", "pause", (*s).holdUpload, backup, "owner standby leader restic"},
		{"backup-stopped", "stop", (*s).holdFreeze, backup, "owner standby leader"},
		{"restore-staging", "pause", (*s).holdStaging, restore, "owner standby target leader cancel"},
		{"restore-stopping", "pause", (*s).holdStop, restore, "owner target leader cancel"},
		{"restore-stopped", "pause", (*s).holdStopped, restore, "owner target leader"},
		{"restore-switched", "pause", (*s).holdSwitch, restore, "owner target leader"},
		{"restore-download", "pause", (*s).holdDownload, restore, "target restic"},
	}
}

func skipUnlessBackupChaos(t *testing.T) {
	t.Helper()
	if os.Getenv("CHAOS_BACKUPS") == "" {
		testutil.NotApplicable(t, "run it with 'make chaos-backups'")
	}
	if _, err := exec.LookPath("restic"); err != nil || os.Geteuid() != 0 {
		t.Fatal("needs root and the package restic")
	}
}

// TestBackupChaos kills each party in each phase of a backup and of a restore.
func TestBackupChaos(t *testing.T) {
	skipUnlessBackupChaos(t)
	runParallel(t)
	disk := t.TempDir() // on tmpfs, each round would read all files instead of the changed ones
	c := newVolumeCluster(t, 3, postgresImage(t), func(n *testcluster.Node) { n.VolumeDisk = filepath.Join(disk, n.ID) })
	c.ctx = testutil.InterruptibleContext(t) // all cases together may take longer than one test
	s := &backupScenario{cluster: *c, repository: filepath.Join(c.Dir, "repository")}
	checkOneServer := c.watchOneContainer("db")
	s.ctl("backup", "init", s.repository)
	s.setQuiesce("pause")
	s.awaitHealthy("db", 1)
	s.ownerNode = c.owner("pg")
	s.must(os.WriteFile(s.ownerFile(markerFile), []byte("marker"), 0o600))
	c.startPgbench()
	s.query(databasePort, "create table cases (name text primary key)")
	s.backUpAndAssignRoles()
	for _, phase := range backupPhases() {
		for victim := range strings.FieldsSeq(phase.victims) {
			passed := t.Run(phase.name+"-"+victim, func(t *testing.T) {
				s.t = t
				if s.quiesce != phase.quiesce {
					s.setQuiesce(phase.quiesce)
				}
				phase.run(s, phase, victim)
				s.backUpAndAssignRoles()
				s.awaitNoLeftovers()
			})
			if s.t = t; !passed {
				return
			}
			checkOneServer()
		}
	}
	s.wantGoodCopy(s.good.backup, s.minTransfers)
}

func (s *backupScenario) setQuiesce(quiesce string) {
	s.quiesce = quiesce
	s.apply(strings.Replace(postgresSpec, "target: /data", "target: /data, backup: {every: 24h, quiesce: "+quiesce+"}", 1) + "grace: 5m\n")
}

func (s *backupScenario) backUpAndAssignRoles() {
	s.t.Helper()
	s.minTransfers = s.awaitTransfers()
	s.good = s.backUp("pg")
	s.ownerNode, s.standby = s.owner("pg"), s.node(s.good.Node)
	s.third = s.others(s.ownerNode, s.standby)[0]
}

// interrupt kills a party in a phase. A node is started again once the server is not paused and the
// others have a leader. leader is the node that does least in this phase. It does not lead when it is
// killed in another role.
func (s *backupScenario) interrupt(phase backupPhase, victim string, leader *testcluster.Node) {
	s.t.Helper()
	killed := map[string]*testcluster.Node{"owner": s.ownerNode, "standby": s.standby, "target": s.third, "leader": leader}[victim]
	s.via = s.others(killed, s.third)[0]
	if killed == leader && victim != "leader" {
		leader = s.via
	}
	s.transferLeadership(leader)
	pid, release := phase.hold(s)
	if now, err := leader.Status(s.ctx); victim == "leader" && now.Leader != leader.ID {
		s.t.Fatalf("%s is no longer the leader: %v", leader.ID, err)
	}
	orphaned := killed != nil && isChildOf(pid, killed.Pid())
	switch victim {
	case "restic":
		s.must(syscall.Kill(pid, syscall.SIGKILL))
	case "cancel":
		s.ctl("volume", "restore", "pg", "--cancel")
	default:
		killed.Kill()
	}
	release()
	s.await("the server is not paused", func() error {
		if s.serverState() == "paused" {
			return errors.New("it is")
		}
		return nil
	})
	// Until init has reaped a killed node's restic, its lock counts as live. systemd does that at once.
	s.await("the killed node's restic is reaped", func() error {
		if orphaned && syscall.Kill(pid, 0) == nil {
			return fmt.Errorf("process %d exists", pid)
		}
		return nil
	})
	if killed != nil {
		_, err := s.Leader(stepContext(s.t, s.ctx, volumeWait))
		s.must(errors.Join(err, killed.Start(s.ctx)))
		s.await(killed.ID+" has caught up", func() error { return killed.Ready(s.ctx) })
	}
	s.awaitOutput("3 of 3", "status")
}

func (s *backupScenario) interruptBackup(phase backupPhase, victim string) {
	servers := s.containers("db")
	s.interrupt(phase, victim, s.third)
	var outcome testcluster.BackupProgress
	s.await("the backup ends", func() (err error) {
		if outcome, err = s.via.BackupProgress(s.ctx, "pg", s.good.ID); err == nil && outcome.Pending != "" {
			err = errors.New(outcome.Pending)
		}
		return err
	})
	s.t.Logf("outcome: copy %d, backup %q, error %q", outcome.Copy.ID, outcome.Backup, outcome.Error)
	from := "standby"
	if phase.name == "backup-upload" {
		if from = outcome.Backup; from == "" {
			from = s.good.backup
		}
	}
	s.wantGoodCopy(from, s.minTransfers)
	if now := s.containers("db"); phase.quiesce == "pause" && !slices.Equal(now, servers) {
		s.t.Fatalf("containers = %v, want still %v", now, servers)
	}
}

// interruptRestore checks that the server has either all of its data or those of the copy, whichever
// the outcome says.
func (s *backupScenario) interruptRestore(phase backupPhase, victim string) {
	name, leader := phase.name+"-"+victim, s.standby
	if phase.name == "restore-staging" {
		leader = s.ownerNode
	}
	s.query(databasePort, "insert into cases values ('"+name+"') on conflict do nothing")
	wantData := func(restored bool) {
		owner := map[bool]*testcluster.Node{false: s.ownerNode, true: s.third}[restored]
		s.awaitHealthy("db", 1, owner)
		s.wantRightSums(databasePort, s.minTransfers)
		var hasLateRow bool
		if s.query(databasePort, "select count(*) > 0 from cases where name = '"+name+"'", &hasLateRow); hasLateRow == restored {
			s.t.Fatalf("restored = %t, but the row that was written after the copy exists = %t", restored, hasLateRow)
		}
	}
	s.interrupt(phase, victim, leader)
	var outcome fsm.VolumeRestore
	s.await("the restore ends", func() error {
		if outcome = s.lastRestore(s.via); outcome.ID < s.good.ID || outcome.Active() {
			return fmt.Errorf("restore = %+v", outcome)
		}
		return nil
	})
	s.t.Logf("outcome: %s %s", outcome.Phase, outcome.Reason)
	restored := outcome.Phase == fsm.RestoreDone
	// While the server runs, a restore waits for nodes that restart. Later it may give up.
	if restored && victim == "cancel" || !restored && victim != "cancel" && phase.name == "restore-staging" {
		s.t.Fatalf("restored = %t, want %t", restored, !restored)
	}
	if wantData(restored); !restored {
		s.ctl("volume", "restore", "pg", "--from", s.good.backup, "--node", s.third.ID, "--yes")
		wantData(true)
	}
}

func (s *backupScenario) awaitNoLeftovers() {
	s.t.Helper()
	s.awaitDirectories("pg", s.ownerNode)
	s.awaitDirectories("copy")
	s.await("nothing is left behind", func() error {
		found := s.glob(s.repository, "locks/*")
		for _, n := range s.Nodes {
			found = append(found, s.glob(n.VolumeDir(), ".incoming/*")...)
			found = append(found, s.glob(n.VolumeDir(), ".standby/*/*/pg/*/*.tmp")...)
			if n != s.standby {
				found = append(found, s.glob(n.VolumeDir(), ".standby/*/*/pg")...)
			}
		}
		if len(found) > 0 {
			return fmt.Errorf("found %v", found)
		}
		return nil
	})
}
