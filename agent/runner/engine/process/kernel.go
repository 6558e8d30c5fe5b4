package process

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"orch/agent/runner/engine"
)

// containerIDEnv holds the container's ID in its process's environment.
const containerIDEnv = "ORCH_CONTAINER_ID"

// processIdentity identifies a process on this host permanently, unlike a PID, which is reused.
type processIdentity struct {
	Pid   int    `json:"pid"`
	Start uint64 `json:"start"` // clock ticks since boot (proc(5), stat, field 22)
	Boot  string `json:"boot"`  // /proc/sys/kernel/random/boot_id
}

var readBootID = sync.OnceValues(func() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return strings.TrimSpace(string(id)), err
})

func identifyProcess(pid int) (processIdentity, error) {
	boot, err := readBootID()
	if err != nil {
		return processIdentity{Pid: pid}, fmt.Errorf("identify process: %w", err)
	}
	_, start, err := procStat(pid)
	if err != nil {
		return processIdentity{Pid: pid}, fmt.Errorf("identify process: %w", err)
	}
	return processIdentity{Pid: pid, Start: start, Boot: boot}, nil
}

// procStat reads the state and start time of a process.
func procStat(pid int) (state byte, start uint64, err error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0, err
	}
	// The name is in parentheses and may contain any character, so look for the last parenthesis.
	fields := bytes.Fields(data[bytes.LastIndexByte(data, ')')+1:])
	if len(fields) < 20 {
		return 0, 0, fmt.Errorf("process %d: unexpected format of stat file", pid)
	}
	start, err = strconv.ParseUint(string(fields[19]), 10, 64)
	return fields[0][0], start, err
}

// status reports whether the process is alive, and whether it is stopped (state T).
func (p processIdentity) status() (alive, paused bool) {
	if boot, err := readBootID(); err != nil || boot != p.Boot {
		return false, false
	}
	state, start, err := procStat(p.Pid)
	if err != nil || start != p.Start || state == 'Z' || state == 'X' {
		return false, false
	}
	return true, state == 'T'
}

// isPIDFree reports whether no process has the PID. Unlike status, it misses a zombie and a PID that was reused.
func (p processIdentity) isPIDFree() bool { return errors.Is(syscall.Kill(p.Pid, 0), syscall.ESRCH) }

// isGroupStopped reports whether no thread in the process group can run.
func (p processIdentity) isGroupStopped() bool {
	processes, _ := os.ReadDir("/proc")
	for _, entry := range processes {
		pid, err := strconv.Atoi(entry.Name())
		if group, _ := syscall.Getpgid(pid); err != nil || group != p.Pid {
			continue
		}
		threads, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
		for _, thread := range threads {
			tid, _ := strconv.Atoi(thread.Name())
			if state, _, err := procStat(tid); err == nil && !strings.ContainsRune("TtZX", rune(state)) {
				return false
			}
		}
	}
	return true
}

// signal sends sig to the process, unless its PID has been reused.
func (p processIdentity) signal(sig syscall.Signal) {
	if alive, _ := p.status(); alive {
		_ = syscall.Kill(p.Pid, sig)
	}
}

// killGroup kills the process group. This is safe because the kernel does not reuse a PID while its
// group has members.
func (p processIdentity) killGroup() {
	if p.Pid > 1 {
		_ = syscall.Kill(-p.Pid, syscall.SIGKILL)
	}
}

// findStarted looks for the process of a container whose record says "created", which happens if
// the daemon died between starting the process and recording that.
func (c *childProcess) findStarted() {
	dirs, _ := filepath.Glob("/proc/[0-9]*/environ")
	mark := []byte(containerIDEnv + "=" + c.ID)
	for _, path := range dirs {
		env, err := os.ReadFile(path)
		if err != nil {
			continue // it has exited, or belongs to another user
		}

		for kv := range bytes.SplitSeq(env, []byte{0}) {
			if !bytes.Equal(kv, mark) {
				continue
			}
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			if proc, err := identifyProcess(pid); err == nil {
				c.Process, c.State = proc, engine.StateRunning
			}
			return
		}
	}
}

// checkTraversable returns an error if the user cannot reach a directory. The service itself would
// only report that it cannot open its data.
func checkTraversable(path string, uid, gid int) error {
	for dir := filepath.Clean(path); ; dir = filepath.Dir(dir) {
		info, err := os.Stat(dir)
		if err != nil {
			return fmt.Errorf("volume directory: %w", err)
		}

		st, ok := info.Sys().(*syscall.Stat_t)
		need := os.FileMode(0o001)
		switch {
		case ok && int(st.Uid) == uid:
			need = 0o100
		case ok && int(st.Gid) == gid:
			need = 0o010
		}

		if info.Mode().Perm()&need == 0 && uid != 0 {
			return fmt.Errorf("user %d cannot enter %s to reach %s: allow it with chmod o+x, or choose another volume directory",
				uid, dir, path)
		}
		if dir == filepath.Dir(dir) {
			return nil
		}
	}
}
