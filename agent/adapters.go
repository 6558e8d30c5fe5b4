package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"orch/agent/cluster"
	"orch/agent/cluster/consensus"
	"orch/agent/control"
	"orch/agent/network"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/agent/runner/engine/docker"
	"orch/agent/runner/engine/process"
	"orch/agent/storage/volumedir"
	"orch/fsm"
)

// This file adapts the engines and consensus to what the runner and control packages need.

// containerEngine is the interface that the Docker and process engines share.
type containerEngine interface {
	Name() string
	Ping(ctx context.Context) error
	Run(ctx context.Context, s engine.Spec) (engine.Container, error)
	List(ctx context.Context, labels map[string]string) ([]engine.Container, error)
	Image(ctx context.Context, image string) (engine.Image, error)
	Kill(ctx context.Context, id string) error
	Stop(ctx context.Context, id string, grace time.Duration) error
	StopOrKill(ctx context.Context, id string, grace time.Duration) (killed bool, err error)
	Logs(ctx context.Context, id string, o engine.Output, w io.Writer) error
	Events(ctx context.Context, labels map[string]string) <-chan engine.Event
	Exec(ctx context.Context, id string, command []string) (engine.ExecResult, error)
	Attach(ctx context.Context, id string, s engine.Session) (int, error)
	OpenUsage(ctx context.Context, id string) (engine.UsageReader, error)
	AnonymousMemory(ctx context.Context, id string) (uint64, error)
	CPUTime(ctx context.Context, id string) (time.Duration, error)
	RunOnce(ctx context.Context, s engine.Spec) (int, error)
	Pause(ctx context.Context, id string) error
	Resume(ctx context.Context, id string) error
	Crash(ctx context.Context, id string) error
	Terminate(ctx context.Context, id string) error
	VolumeUsers(ctx context.Context, labels map[string]string, dirs []string) ([]engine.VolumeUser, error)
	BeforeRemoval(func(context.Context, engine.Container))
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
	return process.Open(process.Config{Dir: dir, Binaries: c.ProcessImages, KeepUser: true})
}

func processDir(c Config) (string, error) { return filepath.Abs(filepath.Join(c.DataDir, "processes")) }

func newDocker(c Config) (containerEngine, error) {
	d, err := docker.New("")
	if err != nil {
		return nil, err
	}
	store := volumedir.Store{Dir: c.Complete().VolumeDir}
	d.ConfigureVolumes(docker.VolumeConfig{Dir: store.Dir, KeepIn: runner.ImageVolumeDir, Seeded: store.RecordSeed,
		HasData: store.HasDataAt, Logger: c.Logger})
	return d, nil
}

// runnerEngineAdapter adds the runner's optional methods, which only Docker implements.
type runnerEngineAdapter struct{ containerEngine }

// RemoveAll removes a directory that containers have written to, even without root.
func (e runnerEngineAdapter) RemoveAll(ctx context.Context, dir string) error {
	if d, ok := e.containerEngine.(*docker.Engine); ok {
		return d.RemoveAll(ctx, dir)
	}
	return os.RemoveAll(dir)
}

// AdoptVolumes does nothing for processes, which have no anonymous volumes.
func (e runnerEngineAdapter) AdoptVolumes(ctx context.Context, id string) error {
	if d, ok := e.containerEngine.(*docker.Engine); ok {
		return d.AdoptVolumes(ctx, id)
	}
	return nil
}

// ImageData returns "" for processes, which have no images.
func (e runnerEngineAdapter) ImageData(ctx context.Context, id string) (string, error) {
	if d, ok := e.containerEngine.(*docker.Engine); ok {
		return d.ImageData(ctx, id)
	}
	return "", nil
}

// spareCreator returns nil for the process engine, which cannot create a container ahead of time.
func spareCreator(eng containerEngine) func(context.Context, string, runner.Spec) error {
	d, ok := eng.(*docker.Engine)
	if !ok {
		return nil
	}
	return d.CreateSpare
}

// imagePinner returns nil for processes, which have no images.
func imagePinner(eng containerEngine) func(context.Context, string, string, map[string]string) error {
	d, ok := eng.(*docker.Engine)
	if !ok {
		return nil
	}
	return d.PinImage
}

// certificateEngine returns nil for processes, which have no mounts.
func certificateEngine(eng containerEngine) runner.CertificateEngine {
	d, ok := eng.(*docker.Engine)
	if !ok {
		return nil
	}
	return d
}

// keptStore returns nil for processes, which have no files of their own.
func keptStore(eng containerEngine) runner.KeptStore {
	d, ok := eng.(*docker.Engine)
	if !ok {
		return nil
	}
	return d
}

// fileFinder returns nil for processes, which have no mounts of source code and no copies.
func fileFinder(eng containerEngine) runner.FileFinder {
	d, ok := eng.(*docker.Engine)
	if !ok {
		return nil
	}
	return d
}

// keepingStopper returns nil for processes, which are never taken for workers.
func keepingStopper(eng containerEngine) func(context.Context, string, time.Duration) (bool, error) {
	d, ok := eng.(*docker.Engine)
	if !ok {
		return nil
	}
	return d.StopAndKeep
}

// containerRestarter returns nil for processes, which have no files of their own.
func containerRestarter(eng containerEngine) runner.Restarter {
	d, ok := eng.(*docker.Engine)
	if !ok {
		return nil
	}
	return d
}

// listenerDetector returns nil for processes, which use the host's network.
func listenerDetector(eng containerEngine, clusterID func() string,
	listens func(*docker.Engine, context.Context, string, int) bool) func(context.Context, fsm.Container, int) bool {
	d, ok := eng.(*docker.Engine)
	if !ok {
		return nil
	}

	return func(ctx context.Context, row fsm.Container, port int) bool {
		return listens(d, ctx, runner.Name(clusterID(), row), port)
	}
}

// portObserver returns nil for processes, which use the host's network.
func portObserver(eng containerEngine, clusterID func() string) control.PortObserver {
	d, ok := eng.(*docker.Engine)
	if !ok {
		return nil
	}

	return func(ctx context.Context, row fsm.Container, port int) (listens, known bool, err error) {
		return d.ListensOnPort(ctx, runner.Name(clusterID(), row), port)
	}
}

// socketObserver sees nothing of processes, which use the host's network.
func socketObserver(eng containerEngine, clusterID func() string) func(context.Context, fsm.Container) (bool, bool) {
	return func(ctx context.Context, row fsm.Container) (listens, known bool) {
		d, ok := eng.(*docker.Engine)
		if !ok {
			return false, false
		}
		return d.Listens(ctx, runner.Name(clusterID(), row))
	}
}

// isConfined reports whether the engine is Docker's snap, and dir is outside the directories that the snap can mount.
func isConfined(eng containerEngine, dir string) bool {
	const snapData = "/snap/docker/" // below /var, which may be a link to another disk
	d, ok := eng.(*docker.Engine)
	if !ok || !strings.Contains(d.Root(), snapData) {
		return false
	}

	return !strings.Contains(dir, snapData) && !strings.HasPrefix(dir, "/home/")
}

// removeProjectNetworks does nothing for processes, which use the host's network.
func removeProjectNetworks(ctx context.Context, eng containerEngine, cluster, node string) error {
	if d, ok := eng.(*docker.Engine); ok {
		return network.RemoveProjectNetworks(ctx, d, cluster, node)
	}
	return nil
}

func classifyEngineError(err error) runner.Cause {
	switch {
	case errors.Is(err, engine.ErrPortTaken):
		return runner.PortTaken
	case errors.Is(err, engine.ErrNoImage):
		return runner.NoImage
	case errors.Is(err, engine.ErrNameTaken):
		return runner.NameTaken
	case errors.Is(err, engine.ErrUnavailable), errors.Is(err, volumedir.ErrNotYet):
		return runner.Unavailable
	}
	return runner.Other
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

// peerAddresses queries a node, which may be this one, for its IP addresses.
func (n *Node) peerAddresses(ctx context.Context, id string) ([]string, error) {
	c, err := n.member.Peers.Client(id)
	if err != nil {
		return nil, err
	}
	return c.NodeAddresses(ctx)
}
