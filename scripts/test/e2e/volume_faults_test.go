package e2e

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"orch/scripts/testkit/testcluster"
)

func (m *moveScenario) sourceFile(name string) string {
	return filepath.Join(m.source.VolumeDir(), "store", name)
}

// addFile puts random bytes into the volume on the source.
func (m *moveScenario) addFile(name string, size int) {
	m.t.Helper()
	m.files[name] = make([]byte, size)
	rand.Read(m.files[name])
	m.must(os.WriteFile(m.sourceFile(name), m.files[name], 0o600))
}

func (m *moveScenario) beginMove() { m.ctl("volume", "move", "store", m.target.ID, "--wait", "0") }

// wantPhase checks the phase of the move, and how many containers run in it.
func (m *moveScenario) wantPhase(phase string, containers int) {
	m.t.Helper()
	m.awaitVolume("store", "is in phase "+phase, func(v testcluster.Volume) bool { return v.Node == m.source.ID && v.Move.Phase == phase })
	if running := m.containers("store"); len(running) != containers {
		m.t.Fatalf("containers in phase %s = %v, want %d", phase, running, containers)
	}
}

// holdFirstRound blocks the source in the middle of a file while the container runs.
func (m *moveScenario) holdFirstRound() (release func()) {
	awaitReader, release := m.addBlockingFile()
	m.beginMove()
	awaitReader()
	m.wantPhase("copying", 1)
	m.writer.awaitMore()
	return release
}

// holdStop keeps the container from exiting after SIGTERM.
func (m *moveScenario) holdStop() (release func()) {
	m.must(os.WriteFile(m.sourceFile("hold"), nil, 0o600))
	m.beginMove()
	m.await("the container has received SIGTERM", func() error {
		_, err := os.Stat(m.sourceFile("stopping"))
		return err
	})
	m.wantPhase("frozen", 1)
	return func() { m.must(os.Remove(m.sourceFile("hold"))) }
}

// holdLastRound blocks the source in the middle of a file that was written during the stop.
func (m *moveScenario) holdLastRound() (release func()) {
	endStop := m.holdStop()
	awaitReader, release := m.addBlockingFile()
	endStop()
	awaitReader()
	m.wantPhase("frozen", 0)
	return release
}

// holdInstall takes the lock that the target needs to put its copy in place, after the switch.
func (m *moveScenario) holdInstall() (release func()) {
	release = m.lockVolumes(m.target)
	m.addFile("large", 1<<20)
	m.beginMove()
	m.awaitVolume("store", "has switched", func(v testcluster.Volume) bool { return v.Node == m.target.ID && v.Status == "unconfirmed" })
	m.awaitDirectories("store", m.source)
	return release
}

// lockVolumes takes the lock that a node needs to put a directory in place.
func (c *cluster) lockVolumes(n *testcluster.Node) (release func()) {
	markers := filepath.Join(n.VolumeDir(), ".markers")
	c.must(os.MkdirAll(markers, 0o700))
	lock, err := os.Open(markers)
	c.must(err)
	release = func() { lock.Close() }
	c.t.Cleanup(release)
	c.must(unix.Flock(int(lock.Fd()), unix.LOCK_EX))
	return release
}

// requirePermission makes the kernel ask this process before each access of that kind to the paths
// (fanotify(7)). release allows those that wait, and all later ones.
func (c *cluster) requirePermission(mask uint64, paths ...string) (group *os.File, release func()) {
	c.t.Helper()
	fd, err := unix.FanotifyInit(unix.FAN_CLASS_CONTENT|unix.FAN_CLOEXEC|unix.FAN_NONBLOCK, unix.O_RDONLY|unix.O_CLOEXEC)
	c.must(os.NewSyscallError("fanotify_init", err))
	group = os.NewFile(uintptr(fd), "fanotify")
	release = sync.OnceFunc(func() { group.Close() })
	c.t.Cleanup(release)
	for _, path := range paths {
		c.must(os.NewSyscallError("fanotify_mark", unix.FanotifyMark(fd, unix.FAN_MARK_ADD, mask, unix.AT_FDCWD, path)))
	}
	return group, release
}

// addBlockingFile adds a file to the volume whose second read blocks until release is called.
func (m *moveScenario) addBlockingFile() (awaitReader, release func()) {
	m.t.Helper()
	m.addFile("blocking", 16<<20)
	group, release := m.requirePermission(unix.FAN_ACCESS_PERM, m.sourceFile("blocking"))
	nextRead := func() int32 {
		m.t.Helper()
		var event unix.FanotifyEventMetadata
		m.must(group.SetReadDeadline(time.Now().Add(3 * volumeWait)))
		if err := binary.Read(group, binary.NativeEndian, &event); err != nil {
			m.t.Fatalf("the source does not read the file: %v", err)
		}
		m.t.Cleanup(func() { unix.Close(int(event.Fd)) })
		if int(event.Pid) != m.source.Pid() {
			m.t.Fatalf("process %d reads the file, want the source's orchd, %d", event.Pid, m.source.Pid())
		}
		return event.Fd
	}
	return func() {
		m.t.Helper()
		m.must(binary.Write(group, binary.NativeEndian, unix.FanotifyResponse{Fd: nextRead(), Response: unix.FAN_ALLOW}))
		nextRead()
	}, release
}

// partition drops the packets between a node and the other nodes. Each rule matches an address of
// this cluster and the group of one of its processes, because all connections originate from
// 127.0.0.1.
func (m *moveScenario) partition(victim *testcluster.Node) (repair func()) {
	m.t.Helper()
	var rules [][]string
	repair = sync.OnceFunc(func() {
		for _, rule := range rules {
			if _, err := runCommand("iptables", append([]string{"-w", "-D"}, rule...)...); err != nil {
				m.t.Error(err)
			}
		}
	})
	m.t.Cleanup(repair)
	for _, other := range m.others(victim) {
		for from, to := range map[*testcluster.Node]*testcluster.Node{victim: other, other: victim} {
			rule := strings.Fields(fmt.Sprintf("OUTPUT -o lo -d %s -m owner --gid-owner %d -j DROP", to.IP, m.groups[from]))
			_, err := runCommand("iptables", append([]string{"-w", "-I"}, rule...)...)
			m.must(err)
			rules = append(rules, rule)
		}
	}
	m.await(victim.ID+" has lost its leader", func() error {
		status, err := victim.Status(m.ctx)
		if err == nil && status.Leader != "" {
			err = fmt.Errorf("it follows %s", status.Leader)
		}
		return err
	})
	return repair
}
