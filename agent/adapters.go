package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"orch/agent/cluster"
	"orch/agent/consensus"
	"orch/agent/control"
	"orch/agent/engine"
	"orch/agent/volumes"
	"orch/agent/worker"
	"orch/fsm"
)

// The engine, worker, control and consensus packages do not import each other. This file converts
// between their types.

// containerEngine is the interface that the Docker and process engines share.
type containerEngine interface {
	Name() string
	Ping(ctx context.Context) error
	Run(ctx context.Context, s engine.Spec) (engine.Container, error)
	List(ctx context.Context, labels map[string]string) ([]engine.Container, error)
	Image(ctx context.Context, image string) (engine.Image, error)
	Kill(ctx context.Context, id string) error
	Stop(ctx context.Context, id string, grace time.Duration) error
	Logs(ctx context.Context, id string, o engine.Output, w io.Writer) error
	Events(ctx context.Context, labels map[string]string) <-chan engine.Event
	Exec(ctx context.Context, id string, command []string) (engine.ExecResult, error)
	Attach(ctx context.Context, id string, s engine.Session) (int, error)
	OpenUsage(ctx context.Context, id string) (engine.UsageReader, error)
	CPUTime(ctx context.Context, id string) (time.Duration, error)
	RunOnce(ctx context.Context, s engine.Spec) (int, error)
	Pause(ctx context.Context, id string) error
	Resume(ctx context.Context, id string) error
	Crash(ctx context.Context, id string) error
	Terminate(ctx context.Context, id string) error
	VolumeUsers(ctx context.Context, labels map[string]string, dirs []string) ([]engine.VolumeUser, error)
	Close() error
}

func newEngine(c Config) (containerEngine, error) {
	if c.Engine == "docker" {
		return newDocker(c)
	}
	dir, err := processDir(c)
	if err != nil {
		return nil, fmt.Errorf("data directory: %w", err)
	}
	return engine.OpenProcess(engine.ProcessConfig{Dir: dir, Binaries: c.ProcessImages, KeepUser: true})
}

func processDir(c Config) (string, error) { return filepath.Abs(filepath.Join(c.DataDir, "processes")) }

func newDocker(c Config) (containerEngine, error) {
	docker, err := engine.NewDocker("")
	if err != nil {
		return nil, err
	}
	store := volumes.Store{Dir: c.Complete().VolumeDir}
	docker.ConfigureVolumes(engine.VolumeConfig{Dir: store.Dir, KeepIn: worker.ImageVolumeDir, Seeded: store.RecordSeed, Logger: c.Logger})
	return docker, nil
}

// workerEngineAdapter adapts an engine to worker.Engine.
type workerEngineAdapter struct{ containerEngine }

func (e workerEngineAdapter) Run(ctx context.Context, s worker.Spec) (worker.Container, error) {
	c, err := e.containerEngine.Run(ctx, engineSpec(s))
	return workerContainer(c), err
}

// RemoveAll removes a directory that containers have written to, even without root.
func (e workerEngineAdapter) RemoveAll(ctx context.Context, dir string) error {
	if docker, ok := e.containerEngine.(*engine.Docker); ok {
		return docker.RemoveAll(ctx, dir)
	}
	return os.RemoveAll(dir)
}

// AdoptVolumes does nothing for processes, which have no anonymous volumes.
func (e workerEngineAdapter) AdoptVolumes(ctx context.Context, id string) error {
	if docker, ok := e.containerEngine.(*engine.Docker); ok {
		return docker.AdoptVolumes(ctx, id)
	}
	return nil
}

// spareCreator returns nil for the process engine, which cannot create a container ahead of time.
func spareCreator(eng containerEngine) func(context.Context, string, worker.Spec) error {
	docker, ok := eng.(*engine.Docker)
	if !ok {
		return nil
	}
	return func(ctx context.Context, name string, s worker.Spec) error {
		return docker.CreateSpare(ctx, name, engineSpec(s))
	}
}

func engineSpec(s worker.Spec) engine.Spec {
	spec := engine.Spec{
		Name: s.Name, Image: s.Image, ImageID: s.ImageID, Labels: s.Labels, Env: s.Env, Entrypoint: s.Entrypoint, Command: s.Command,
		WorkingDir: s.WorkingDir, StopSignal: s.StopSignal, Tmpfs: s.Tmpfs, Writable: s.Writable, Capabilities: s.Capabilities,
		HostIP: s.HostIP, HostPort: s.HostPort, ContainerPort: s.ContainerPort, Unpublished: s.Unpublished,
		MemoryBytes: s.MemoryBytes, NanoCPUs: s.NanoCPUs, PidsLimit: s.PidsLimit,
		DNS: s.DNS, Search: s.Search, Hosts: s.Hosts, User: s.User, LogMaxSize: s.LogMaxSize, LogMaxFiles: s.LogMaxFiles,
		WaitForSlot: s.WaitForSlot, StartWhenPortFree: s.StartWhenPortFree,
		Hostname: s.Hostname, Init: s.Init, InitOptional: s.InitOptional, ShmBytes: s.ShmBytes, Ulimits: map[string]engine.Ulimit{},
		SwapBytes: s.SwapBytes, TmpfsOptions: s.TmpfsOptions, ImageTmp: s.ImageTmp, AllowSetuid: s.AllowSetuid,
		TTY: s.TTY, StdinOpen: s.StdinOpen, Groups: s.Groups, Sysctls: s.Sysctls, NoNetwork: s.NoNetwork,
	}
	for name, limit := range s.Ulimits {
		spec.Ulimits[name] = engine.Ulimit(limit)
	}
	for _, f := range s.OwnedFiles {
		spec.OwnedFiles = append(spec.OwnedFiles, engine.OwnedFile(f))
	}
	for _, m := range s.Mounts {
		spec.Mounts = append(spec.Mounts, engine.Mount(m))
	}
	return spec
}

func workerContainer(c engine.Container) worker.Container { return worker.Container(c) }

func (e workerEngineAdapter) List(ctx context.Context, labels map[string]string) ([]worker.Container, error) {
	list, err := e.containerEngine.List(ctx, labels)
	out := make([]worker.Container, len(list))
	for i, c := range list {
		out[i] = workerContainer(c)
	}
	return out, err
}

func (e workerEngineAdapter) Logs(ctx context.Context, id string, o worker.Output, w io.Writer) error {
	return e.containerEngine.Logs(ctx, id, engine.Output(o), w)
}

func (e workerEngineAdapter) Events(ctx context.Context, labels map[string]string) <-chan worker.Event {
	out := make(chan worker.Event)
	events := e.containerEngine.Events(ctx, labels)
	go func() { // exits when events is closed, which happens when ctx is done
		defer close(out)
		for e := range events {
			select {
			case out <- worker.Event(e):
			case <-ctx.Done():
			}
		}
	}()
	return out
}

// healthCommandRunner returns a function that runs health check commands in this node's containers.
// Without a command, it runs the image's HEALTHCHECK.
func healthCommandRunner(eng containerEngine, clusterID func() string) func(context.Context, fsm.Container, []string) (control.ExecResult, error) {
	return func(ctx context.Context, row fsm.Container, command []string) (control.ExecResult, error) {
		name := worker.Name(clusterID(), row)
		if docker, ok := eng.(*engine.Docker); ok && len(command) == 0 {
			var err error
			if command, err = docker.HealthCommand(ctx, name); err != nil {
				return control.ExecResult{}, err
			}
		}
		if len(command) == 0 {
			return control.ExecResult{}, control.ErrNoHealthCommand
		}
		result, err := eng.Exec(ctx, name, command)
		if err != nil && !errors.Is(err, engine.ErrUnavailable) && !errors.Is(err, engine.ErrNotFound) {
			result, err = engine.ExecResult{Code: 1, Output: err.Error()}, nil // the container is paused or exiting
		}
		return control.ExecResult(result), err
	}
}

func classifyEngineError(err error) worker.Cause {
	switch {
	case errors.Is(err, engine.ErrPortTaken):
		return worker.PortTaken
	case errors.Is(err, engine.ErrNoImage):
		return worker.NoImage
	case errors.Is(err, engine.ErrNameTaken):
		return worker.NameTaken
	case errors.Is(err, engine.ErrUnavailable), errors.Is(err, volumes.ErrNotYet):
		return worker.Unavailable
	}
	return worker.Other
}

// raftVoters exposes the Raft configuration to package control.
type raftVoters struct{ *consensus.Node }

func (v raftVoters) Voters() ([]control.Voter, error) {
	list, err := v.Members()
	out := make([]control.Voter, len(list))
	for i, m := range list {
		out[i] = control.Voter{ID: m.ID, Addr: m.Addr, Voter: m.Voter}
	}
	return out, err
}

// leaderOnlyProposer never forwards a proposal: the control loops must not act through another
// leader.
type leaderOnlyProposer struct{ *cluster.Proposer }

func (l leaderOnlyProposer) Propose(ctx context.Context, c fsm.Command) (any, error) {
	return l.ProposeHere(ctx, c)
}
