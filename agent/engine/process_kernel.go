package engine

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// containerIDEnv names a container in its process's environment.
const containerIDEnv = "ORCH_CONTAINER_ID"

// processIdentity is one process of this machine for good: its number alone comes back.
type processIdentity struct {
	Pid   int    `json:"pid"`
	Start uint64 `json:"start"` // clock ticks since the boot (proc(5), stat, field 22)
	Boot  string `json:"boot"`  // /proc/sys/kernel/random/boot_id
}

func identifyProcess(pid int) (processIdentity, error) {
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return processIdentity{Pid: pid}, fmt.Errorf("identify process: %w", err)
	}
	_, start, err := procStat(pid)
	if err != nil {
		return processIdentity{Pid: pid}, fmt.Errorf("identify process: %w", err)
	}
	return processIdentity{Pid: pid, Start: start, Boot: strings.TrimSpace(string(boot))}, nil
}

// procStat reads state and start time of a process.
func procStat(pid int) (state byte, start uint64, err error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0, err
	}
	// The name, in parentheses, may hold anything, so look for the last one.
	fields := bytes.Fields(data[bytes.LastIndexByte(data, ')')+1:])
	if len(fields) < 20 {
		return 0, 0, fmt.Errorf("process %d: unknown form of stat", pid)
	}
	start, err = strconv.ParseUint(string(fields[19]), 10, 64)
	return fields[0][0], start, err
}

// status says whether the process is there, and whether it is stopped (T).
func (p processIdentity) status() (alive, paused bool) {
	now, err := identifyProcess(p.Pid)
	if err != nil || now != p {
		return false, false
	}
	state, _, err := procStat(p.Pid)
	if err != nil || state == 'Z' || state == 'X' {
		return false, false
	}
	return true, state == 'T'
}

// signal sends sig to the process, if it is still the same one.
func (p processIdentity) signal(sig syscall.Signal) {
	if alive, _ := p.status(); alive {
		_ = syscall.Kill(p.Pid, sig)
	}
}

// killGroup ends the process and all that it started in its group. The kernel
// gives a number away again only when its group is empty too.
func (p processIdentity) killGroup() {
	if p.Pid > 1 {
		_ = syscall.Kill(-p.Pid, syscall.SIGKILL)
	}
}

// findStarted looks for the process of a container whose record says "created":
// the daemon died between starting it and writing that down.
func (c *childProcess) findStarted() {
	dirs, _ := filepath.Glob("/proc/[0-9]*/environ")
	mark := []byte(containerIDEnv + "=" + c.ID)
	for _, path := range dirs {
		env, err := os.ReadFile(path)
		if err != nil {
			continue // gone since, or somebody else's
		}
		for kv := range bytes.SplitSeq(env, []byte{0}) {
			if !bytes.Equal(kv, mark) {
				continue
			}
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(path)))
			if proc, err := identifyProcess(pid); err == nil {
				c.Process, c.State = proc, stateRunning
			}
			return
		}
	}
}

// checkTraversable refuses a folder that the user can not reach: the service would only
// say that it can not open its data.
func checkTraversable(path string, uid, gid int) error {
	for dir := filepath.Clean(path); ; dir = filepath.Dir(dir) {
		info, err := os.Stat(dir)
		if err != nil {
			return fmt.Errorf("volume folder: %w", err)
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
			return fmt.Errorf("user %d may not enter %s on the way to %s: let it (chmod o+x), or choose a volume folder elsewhere", uid, dir, path)
		}
		if dir == filepath.Dir(dir) {
			return nil
		}
	}
}
