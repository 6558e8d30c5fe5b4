package e2e

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"orch/fsm"
	"orch/scripts/testkit/testcluster"
)

// markerFile is a file in the volume that PostgreSQL never opens.
const markerFile = "marker"

// holdOpen runs begin, and then blocks the first process for which inPhase is true when it opens one
// of the paths, or a file directly in one. It returns that process, which waits until release.
func (s *backupScenario) holdOpen(begin func(), inPhase func(pid int) bool, paths ...string) (pid int, release func()) {
	s.t.Helper()
	group, release := s.requirePermission(unix.FAN_OPEN_PERM|unix.FAN_EVENT_ON_CHILD, paths...)
	begin()
	s.must(group.SetReadDeadline(time.Now().Add(3 * volumeWait)))
	for {
		var event unix.FanotifyEventMetadata
		if err := binary.Read(group, binary.NativeEndian, &event); err != nil {
			s.t.Fatalf("nothing opens %s in this phase: %v", paths[0], err)
		}
		if inPhase(int(event.Pid)) {
			s.t.Cleanup(func() { unix.Close(int(event.Fd)) })
			return int(event.Pid), release
		}
		s.must(binary.Write(group, binary.NativeEndian, unix.FanotifyResponse{Fd: event.Fd, Response: unix.FAN_ALLOW}))
		unix.Close(int(event.Fd))
	}
}

func runsRestic(pid int, command string) bool {
	args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // empty if it has ended
	return strings.HasPrefix(string(args), "restic\x00"+command+"\x00")
}

func isChildOf(pid, parent int) bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)) // empty if it has ended
	return strings.Contains(string(status), fmt.Sprintf("\nPPid:\t%d\n", parent))
}

func (s *backupScenario) ownerFile(name string) string {
	return filepath.Join(s.ownerNode.VolumeDir(), "pg", name)
}

// touchMarker makes the next round of a copy, and restic, read the marker.
func (s *backupScenario) touchMarker() {
	s.must(os.Chtimes(s.ownerFile(markerFile), time.Now(), time.Now()))
}

// slot returns the directory of the last good copy (0), or that of the next one (1).
func (s *backupScenario) slot(next int) string {
	volume := filepath.Dir(filepath.Dir(s.good.paths("pg", ".")[0]))
	return filepath.Join(volume, strconv.Itoa(s.good.Slot^next))
}

// backupIs reports whether a node describes the requested backup with that text.
func (s *backupScenario) backupIs(n *testcluster.Node, text string) bool {
	progress, err := n.BackupProgress(s.ctx, "pg", s.good.ID)
	return err == nil && strings.Contains(progress.Pending, text)
}

func (s *backupScenario) beginBackup() {
	s.touchMarker()
	s.ctl("volume", "backup", "pg", "--wait", "0")
}

func (s *backupScenario) holdLiveRound() (pid int, release func()) {
	return s.holdOpen(s.beginBackup, func(pid int) bool {
		return pid == s.ownerNode.Pid() && s.backupIs(s.ownerNode, "copying to") && s.serverState() == "running"
	}, s.ownerFile(markerFile))
}

// holdFreeze blocks the owner in the last round, while the server is paused or stopped.
func (s *backupScenario) holdFreeze() (pid int, release func()) {
	return s.holdOpen(s.beginBackup, func(pid int) bool {
		if !s.backupIs(s.ownerNode, "copying the last changes") {
			s.touchMarker()
			return false
		}
		return pid == s.ownerNode.Pid() && s.serverState() != "running"
	}, s.ownerFile(markerFile))
}

// holdSync blocks the standby node when it is about to mark the copy as complete.
func (s *backupScenario) holdSync() (pid int, release func()) {
	s.must(os.MkdirAll(s.slot(1), 0o700))
	return s.holdOpen(s.beginBackup, func(pid int) bool {
		return pid == s.standby.Pid() && s.backupIs(s.standby, "writing the copy to its disk")
	}, s.slot(1))
}

func (s *backupScenario) holdUpload() (pid int, release func()) {
	dir := filepath.Join(s.slot(1), "pg")
	s.must(os.MkdirAll(dir, 0o700))
	return s.holdOpen(s.beginBackup, func(pid int) bool {
		return runsRestic(pid, "backup") && s.backupIs(s.standby, "storing the copy")
	}, dir)
}

// lastRestore returns the newest restore over the volume, as a node knows it.
func (s *backupScenario) lastRestore(n *testcluster.Node) fsm.VolumeRestore {
	restores, _ := n.Restores(s.ctx) // callers wait for a phase
	last, _ := (&fsm.State{Restores: restores}).LastRestore("pg")
	return last
}

func (s *backupScenario) beginRestore(from string) func() {
	return func() { s.ctl("volume", "restore", "pg", "--from", from, "--node", s.third.ID, "--yes", "--wait", "0") }
}

// holdStaging blocks the standby node in the middle of sending its copy.
func (s *backupScenario) holdStaging() (pid int, release func()) {
	return s.holdOpen(s.beginRestore("standby"), func(pid int) bool {
		return pid == s.standby.Pid() && s.lastRestore(s.third).Phase == fsm.RestoreStaging
	}, filepath.Join(s.slot(0), "pg", markerFile))
}

// holdDownload blocks restic when it has begun to write the new directory.
func (s *backupScenario) holdDownload() (pid int, release func()) {
	return s.holdOpen(s.beginRestore(s.good.backup), func(pid int) bool {
		return runsRestic(pid, "restore") && len(s.glob(s.third.VolumeDir(), ".incoming/restore-*/*/files/pg")) > 0
	}, s.glob(s.repository, "data/*")...)
}

// holdStop blocks the server in its shutdown, which needs a checkpoint.
func (s *backupScenario) holdStop() (pid int, release func()) {
	return s.holdOpen(s.beginRestore("standby"), func(int) bool {
		status, _ := os.ReadFile(s.ownerFile("postmaster.pid"))
		return strings.Contains(string(status), "stopping") && s.lastRestore(s.ownerNode).Phase == fsm.RestoreFrozen
	}, s.ownerFile("global/pg_control"))
}

// holdStopped suspends the target while the server exits, so that it cannot propose the switch.
func (s *backupScenario) holdStopped() (pid int, release func()) {
	_, endStop := s.holdStop()
	s.must(unix.Kill(s.third.Pid(), unix.SIGSTOP))
	endStop()
	s.await("the server has exited", func() error {
		if state := s.serverState(); state != "" {
			return errors.New(state)
		}
		return nil
	})
	if now := s.lastRestore(s.ownerNode); now.Phase != fsm.RestoreFrozen {
		s.t.Fatalf("restore = %+v, want it still frozen", now)
	}
	return s.third.Pid(), func() {
		if s.third.Running() {
			s.must(unix.Kill(s.third.Pid(), unix.SIGCONT))
		}
	}
}

// holdSwitch keeps the new owner from putting the restored directory in place.
func (s *backupScenario) holdSwitch() (pid int, release func()) {
	release = s.lockVolumes(s.third)
	s.beginRestore("standby")()
	s.awaitVolume("pg", "has switched", func(v testcluster.Volume) bool { return v.Node == s.third.ID && v.Status == "unconfirmed" })
	if found := s.glob(s.third.VolumeDir(), "pg"); len(found) > 0 {
		s.t.Fatalf("%s is in place already", found)
	}
	return 0, release
}

func (s *backupScenario) glob(dir, pattern string) []string {
	s.t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	s.must(err)
	return paths
}

// serverState returns "running", "paused", or "" if the server is stopped.
func (s *backupScenario) serverState() string {
	s.t.Helper()
	out, err := testcluster.Docker(s.ctx, append([]string{"ps", "--format", "{{.State}}"}, s.dockerFilter("db")...)...)
	s.must(err)
	return strings.TrimSpace(out)
}
