package process

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/docker/go-units"

	"orch/agent/lib/disk"
	"orch/agent/runner/engine"
)

// Run starts a container, or adopts a running one with the same name and all the labels. If such a
// container exists but is not running, it is removed and recreated.
func (p *Engine) Run(ctx context.Context, s engine.Spec) (engine.Container, error) {
	c, err := p.run(ctx, s)
	if err != nil {
		return engine.Container{}, fmt.Errorf("run %s: %w", s.Name, err)
	}
	return c, nil
}

func (p *Engine) run(ctx context.Context, s engine.Spec) (engine.Container, error) {
	if err := s.Validate(); err != nil {
		return engine.Container{}, err
	}
	if s.Unpublished {
		return engine.Container{}, errors.New("before: not supported by the process engine; remove it, or use the Docker Engine")
	}
	if err := s.AwaitSlot(); err != nil {
		return engine.Container{}, err
	}

	unlock, err := p.names.Lock(ctx, s.Name)
	if err != nil {
		return engine.Container{}, err
	}
	defer unlock()

	if c, err := p.find(s.Name); err == nil {
		existing := p.inspectChild(c)
		switch {
		case !engine.HasLabels(existing.Labels, s.Labels):
			return engine.Container{}, fmt.Errorf("%w: container %.12s", engine.ErrNameTaken, existing.ID)
		case existing.State == engine.StateRunning:
			return existing, nil
		}

		if err := p.Kill(ctx, existing.ID); err != nil {
			return engine.Container{}, err
		}
	}

	if ok, err := p.HasImage(ctx, s.Image); err != nil || !ok {
		return engine.Container{}, errors.Join(err, engine.SpecError{
			Advice: "this node runs without Docker (--engine process), and has no program for image " + s.Image,
			Err:    fmt.Errorf("%w: no executable is configured for %s", engine.ErrNoImage, s.Image),
		})
	}

	cmd, err := p.buildCommand(s)
	if err != nil {
		return engine.Container{}, err
	}

	c, err := p.reserve(s)
	if err != nil {
		return engine.Container{}, err
	}
	if err := p.start(c, cmd); err != nil {
		p.removeChild(c)
		return engine.Container{}, err
	}

	return p.inspectChild(c), nil
}

// reserve claims the name and the port, in memory and on disk.
func (p *Engine) reserve(s engine.Spec) (*childProcess, error) {
	s = s.WithDefaults()
	size, err := units.RAMInBytes(s.LogMaxSize)
	if err != nil {
		return nil, fmt.Errorf("invalid log size %q, expected a size such as 10m: %w", s.LogMaxSize, err)
	}

	var id [16]byte
	rand.Read(id[:])

	c := &childProcess{containerRecord: containerRecord{
		ID: hex.EncodeToString(id[:]), Name: s.Name, Image: s.Image, Labels: s.AllLabels(), State: engine.StateCreated,
		HostIP: s.HostIP, HostPort: s.HostPort, Created: time.Now(), LogMaxBytes: size, LogMaxFiles: s.LogMaxFiles,
		Mounts: mountSources(s.Mounts),
	}, done: make(chan struct{})}

	p.mu.Lock()
	defer p.mu.Unlock()

	// A process that has just started may not be listening yet, so checking with the kernel is not
	// enough.
	for _, o := range p.children {
		if o.State != engine.StateExited && o.addr() == c.addr() {
			return nil, fmt.Errorf("%w by container %s", engine.ErrPortTaken, o.Name)
		}
	}

	l, err := net.Listen("tcp", c.addr())
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("%w: %w", engine.ErrPortTaken, err)
	case err != nil:
		return nil, fmt.Errorf("the publish address and port must be usable by this user: %w", err)
	}

	l.Close()
	if err := c.save(p.cfg.Dir); err != nil {
		return nil, err
	}

	p.children[c.ID] = c
	return c, nil
}

// buildCommand returns the command for a container. It runs in its own session, without a terminal
// and without the daemon's environment.
func (p *Engine) buildCommand(s engine.Spec) (*exec.Cmd, error) {
	user := s.User
	if p.cfg.KeepUser || os.Geteuid() != 0 {
		user = ""
	}

	if err := makeVolumes(s.Mounts, user); err != nil {
		return nil, err
	}
	if len(s.Entrypoint) > 0 {
		return nil, errors.New("entrypoint: not supported by the process engine; remove it, or use the Docker Engine")
	}
	if slices.ContainsFunc(s.Mounts, func(m engine.Mount) bool { return m.MustExist || m.ReadOnly || m.Copy }) {
		return nil, errors.New("files: not supported by the process engine, whose processes see the host's files directly; remove them, or use the Docker Engine")
	}

	cmd := exec.Command(p.cfg.Binaries[s.Image], s.Command...)
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if uid, gid, ok := engine.NumericUser(user); ok {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
		for _, m := range s.Mounts {
			if err := checkTraversable(m.Source, uid, gid); err != nil {
				return nil, err
			}
		}
	}

	cmd.Env = []string{"PATH=/usr/local/bin:/usr/bin:/bin"}
	for _, e := range s.Env {
		k, v, _ := strings.Cut(e, "=")
		cmd.Env = append(cmd.Env, k+"="+hostPath(v, s.Mounts))
	}

	addr := net.JoinHostPort(s.HostIP, strconv.Itoa(s.HostPort))
	// Later entries override earlier ones.
	cmd.Env = append(cmd.Env, "PORT="+strconv.Itoa(s.HostPort), "LISTEN="+addr, p.cfg.ListenEnv+"="+addr)
	return cmd, nil
}

// hostPath translates a path inside a mount to the corresponding host path.
func hostPath(v string, mounts []engine.Mount) string {
	for _, m := range mounts {
		if v == m.Target {
			return m.Source
		}
		if rest, ok := strings.CutPrefix(v, strings.TrimSuffix(m.Target, "/")+"/"); ok {
			return m.Source + "/" + rest
		}
	}
	return v
}

// start starts the process. It gets the container's ID in its environment, so that findStarted can
// match it to its record if the daemon dies before the record is updated.
func (p *Engine) start(c *childProcess, cmd *exec.Cmd) error {
	logFile, err := os.OpenFile(c.logPath(p.cfg.Dir), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	defer logFile.Close()

	cmd.Stdout, cmd.Stderr = logFile, logFile
	cmd.Env = append(cmd.Env, containerIDEnv+"="+c.ID)
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start: %w", err)
	}

	proc, err := identifyProcess(cmd.Process.Pid) // it exists, at least as a zombie, until it is waited for
	p.mu.Lock()
	defer p.mu.Unlock()

	c.Process = proc
	c.State = engine.StateRunning
	c.startedByUs = true
	go p.wait(c, cmd)
	if err == nil {
		err = c.save(p.cfg.Dir)
	}
	if err != nil {
		proc.killGroup()
		return err
	}

	p.hub.publish(c.event("start"))
	return nil
}

// wait waits for the child to exit and records that. The child may outlive Close and this daemon.
func (p *Engine) wait(c *childProcess, cmd *exec.Cmd) {
	err := cmd.Wait()
	c.Process.killGroup() // kill any remaining children
	code, reason := cmd.ProcessState.ExitCode(), ""
	if ws, ok := cmd.ProcessState.Sys().(syscall.WaitStatus); ok && ws.Signaled() {
		code, reason = 128+int(ws.Signal()), "terminated by signal: "+ws.Signal().String()
	}
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		reason = err.Error()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recordExit(c, code, reason)
}

// makeVolumes creates the missing volumes of a plain process, owned by user.
func makeVolumes(mounts []engine.Mount, user string) error {
	uid, gid, numeric := engine.NumericUser(user)
	for _, m := range mounts {
		if _, err := os.Lstat(m.Source); !m.IsVolume() || !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := os.MkdirAll(m.Source, 0o700); err != nil {
			return fmt.Errorf("create volume directory: %w", err)
		}

		if numeric && os.Geteuid() == 0 {
			if err := os.Chown(m.Source, uid, gid); err != nil {
				return errors.Join(fmt.Errorf("change owner of volume directory to user %s: %w", user, err),
					os.Remove(m.Source))
			}
		}

		if err := errors.Join(disk.SyncDir(m.Source), disk.SyncDir(filepath.Dir(m.Source))); err != nil {
			return fmt.Errorf("create volume directory: %w", err)
		}
	}

	return nil
}
