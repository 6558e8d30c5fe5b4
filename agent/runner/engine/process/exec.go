package process

import (
	"bytes"
	"cmp"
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

	"orch/agent/runner/engine"
)

// Exec runs a command with the user, environment and working directory of a running container. When
// ctx is done, the command's process group is killed.
func (p *Engine) Exec(ctx context.Context, id string, command []string) (engine.ExecResult, error) {
	var out engine.TailBuffer
	code, killed, err := p.runExec(ctx, id, engine.Session{Command: command, Out: &out, Err: &out})
	if err != nil {
		return engine.ExecResult{}, err
	}
	return engine.ExecResult{Code: code, Output: out.String(), TimedOut: killed}, nil
}

// Attach runs an interactive command like Exec does, and returns its exit code. The command is
// killed when ctx is done.
func (p *Engine) Attach(ctx context.Context, id string, s engine.Session) (code int, err error) {
	if s.User != "" {
		return 0, errors.New("the process engine cannot run a command as another user: omit -u, or use the Docker Engine")
	}
	code, _, err = p.runExec(ctx, id, s)
	return code, err
}

// RunOnce is not supported, because there is no image to run another command from.
func (p *Engine) RunOnce(context.Context, engine.Spec) (int, error) { return 0, errOneOffUnsupported }

var errOneOffUnsupported = errors.New("the process engine cannot run one-off containers: use 'orchctl exec' with a running container, or use the Docker Engine")

// runExec runs a command until it exits. killed is true if it had to be killed.
func (p *Engine) runExec(ctx context.Context, id string, s engine.Session) (code int, killed bool, err error) {
	c, err := p.find(id)
	if err != nil {
		return 0, false, err
	}

	proc, running := p.runningProcess(c)
	if !running {
		return 0, false, fmt.Errorf("run a command in %.12s: container is not running", id)
	}

	cmd, err := proc.execCommand(ctx, s)
	if err != nil {
		return 0, false, fmt.Errorf("run a command in %.12s: %w", id, err)
	}

	s.ReportStart()
	if s.Terminal {
		finish, err := connectTerminal(cmd, s)
		if err != nil {
			return 0, false, fmt.Errorf("allocate a terminal: %w", err)
		}
		defer finish()
	} else if err := connectPipes(cmd, s); err != nil {
		return 0, false, err
	}

	err = cmd.Run()
	if cmd.Process != nil {
		processIdentity{Pid: cmd.Process.Pid}.killGroup() // kill any remaining children
	}
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) && !errors.Is(err, exec.ErrWaitDelay) && ctx.Err() == nil {
		fmt.Fprint(s.Err, err)
		return engine.ExitCodeNotStarted, false, nil
	}

	return cmd.ProcessState.ExitCode(), ctx.Err() != nil, nil
}

// outputDelay limits the wait for output after a command has exited. A process that has left the group may keep
// the output open.
const outputDelay = time.Second

func connectPipes(cmd *exec.Cmd, s engine.Session) error {
	cmd.Stdout, cmd.Stderr = s.Out, s.Err
	cmd.WaitDelay = outputDelay
	if s.In == nil {
		return nil
	}

	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	go func() { // exits when the caller closes In
		io.Copy(in, s.In)
		in.Close()
	}()
	return nil
}

// execCommand builds a command with the user, environment and working directory of p, unless s overrides them.
func (p processIdentity) execCommand(ctx context.Context, s engine.Session) (*exec.Cmd, error) {
	procDir := fmt.Sprintf("/proc/%d", p.Pid)
	env, err := os.ReadFile(procDir + "/environ")
	if err != nil {
		return nil, fmt.Errorf("read process environment: %w", err)
	}

	dir, err := os.Readlink(procDir + "/cwd")
	if err != nil {
		return nil, fmt.Errorf("read process working directory: %w", err)
	}

	cmd := exec.CommandContext(ctx, s.Command[0], s.Command[1:]...)
	cmd.Dir, cmd.Err = cmp.Or(s.WorkingDir, dir), nil

	for kv := range bytes.SplitSeq(bytes.TrimRight(env, "\x00"), []byte{0}) {
		if !bytes.HasPrefix(kv, []byte(containerIDEnv+"=")) { // otherwise it would be mistaken for the container
			cmd.Env = append(cmd.Env, string(kv))
		}
	}
	cmd.Env = s.Environment(cmd.Env)
	cmd.Path = lookPath(s.Command[0], cmd.Env)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }

	if info, err := os.Stat(procDir); err == nil && os.Geteuid() == 0 {
		if st, ok := info.Sys().(*syscall.Stat_t); ok {
			cmd.SysProcAttr.Credential = &syscall.Credential{Uid: st.Uid, Gid: st.Gid}
		}
	}

	return cmd, nil
}

// lookPath finds an executable in the PATH of env.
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
