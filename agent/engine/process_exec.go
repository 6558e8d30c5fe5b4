package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// Exec runs a command beside a container that runs, as its user, in its environment and
// folder. One that outlives ctx is killed, with all that it has begun in its group.
func (p *Process) Exec(ctx context.Context, id string, command []string) (Ended, error) {
	var out tailBuffer
	code, killed, err := p.runExec(ctx, id, Session{Command: command, Out: &out, Err: &out})
	if err != nil {
		return Ended{}, err
	}
	return Ended{Code: code, Output: out.String(), Late: killed}, nil
}

// Attach runs a command beside a container that runs, and returns its exit code. One that outlives
// ctx is killed.
func (p *Process) Attach(ctx context.Context, id string, s Session) (code int, err error) {
	if s.Terminal {
		return 0, errNoTerminal
	}
	code, _, err = p.runExec(ctx, id, s)
	return code, err
}

// RunOnce refuses: there is no image whose command could be another.
func (p *Process) RunOnce(context.Context, Spec) (int, error) { return 0, errOneOffUnsupported }

var errOneOffUnsupported = errors.New("a plain process is the program that stands for its image, and no other command: run it beside one that is there by 'orchctl exec', or use a Docker Engine")

var errNoTerminal = errors.New("a command beside a process has no terminal: leave out -t, or use a Docker Engine")

// runExec runs a command to its end; late says that it was killed.
func (p *Process) runExec(ctx context.Context, id string, s Session) (code int, killed bool, err error) {
	c, err := p.find(id)
	if err != nil {
		return 0, false, err
	}
	proc, runs := p.runningProcess(c)
	if !runs {
		return 0, false, fmt.Errorf("run a command in %.12s: it does not run", id)
	}
	cmd, err := proc.execCommand(ctx, s.Command)
	if err != nil {
		return 0, false, fmt.Errorf("run a command in %.12s: %w", id, err)
	}
	cmd.Stdout, cmd.Stderr = s.Out, s.Err
	cmd.WaitDelay = time.Second // what has left its group may keep its output open
	if s.In != nil {
		in, err := cmd.StdinPipe()
		if err != nil {
			return 0, false, err
		}
		go func() { // ends with In, which is the caller's to close
			io.Copy(in, s.In)
			in.Close()
		}()
	}
	err = cmd.Run()
	if cmd.Process != nil {
		processIdentity{Pid: cmd.Process.Pid}.killGroup() // what it left behind
	}
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) && !errors.Is(err, exec.ErrWaitDelay) && ctx.Err() == nil {
		fmt.Fprint(s.Err, err)
		return exitCodeNotStarted, false, nil
	}
	return cmd.ProcessState.ExitCode(), ctx.Err() != nil, nil
}

// exitCodeNotStarted is the exit code of a program that can not be run, as in a shell.
const exitCodeNotStarted = 126

// execCommand makes a command that runs as a process does.
func (p processIdentity) execCommand(ctx context.Context, command []string) (*exec.Cmd, error) {
	procDir := fmt.Sprintf("/proc/%d", p.Pid)
	env, err := os.ReadFile(procDir + "/environ")
	if err != nil {
		return nil, fmt.Errorf("read its environment: %w", err)
	}
	dir, err := os.Readlink(procDir + "/cwd")
	if err != nil {
		return nil, fmt.Errorf("read its folder: %w", err)
	}
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir, cmd.Err = dir, nil
	for kv := range bytes.SplitSeq(bytes.TrimRight(env, "\x00"), []byte{0}) {
		if !bytes.HasPrefix(kv, []byte(containerIDEnv+"=")) { // or it would be taken for the container
			cmd.Env = append(cmd.Env, string(kv))
		}
	}
	cmd.Path = lookPath(command[0], cmd.Env)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if info, err := os.Stat(procDir); err == nil && os.Geteuid() == 0 {
		if st, ok := info.Sys().(*syscall.Stat_t); ok {
			cmd.SysProcAttr.Credential = &syscall.Credential{Uid: st.Uid, Gid: st.Gid}
		}
	}
	return cmd, nil
}

// lookPath finds an executable as a shell with that environment would.
func lookPath(name string, env []string) string {
	if strings.Contains(name, "/") {
		return name
	}
	for _, kv := range env {
		path, ok := strings.CutPrefix(kv, "PATH=")
		for _, dir := range filepath.SplitList(path) {
			full := filepath.Join(dir, name)
			if info, err := os.Stat(full); ok && err == nil && info.Mode().IsRegular() && info.Mode().Perm()&0o111 != 0 {
				return full
			}
		}
	}
	return name
}
