// Package copying copies files from and to containers, for 'orchctl cp'. It forwards each request to the node that
// has the container.
package copying

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/lib/backoff"
	"orch/agent/lib/filecopy"
	"orch/agent/runner"
	"orch/agent/runner/engine"
	"orch/agent/runner/engine/docker"
	"orch/agent/runner/exec"
	"orch/fsm"
)

const (
	// replacementWait covers the moment in which a crashed container is gone, and the next one is yet to start.
	replacementWait = 10 * time.Second
	replacementPoll = 200 * time.Millisecond
)

// Service copies files.
type Service struct {
	Self     string
	Views    *cluster.Views
	Peers    *cluster.Peers
	Runner   *runner.Runner
	Previews api.PreviewWaker
	OneOffs  *exec.OneOffCounter
	// Docker is nil if the node runs plain processes.
	Docker *docker.Engine
	// SpoolDir holds uploads until they are complete.
	SpoolDir string
}

// CopyFrom writes the archive of a path in a container.
func (s *Service) CopyFrom(ctx context.Context, req api.FilesRequest, w io.Writer) error {
	release, err := s.wakePreview(ctx, req)
	if err != nil {
		return err
	}
	defer release()

	if req.Node != s.Self {
		peer, err := s.Peers.Client(req.Node)
		if err != nil {
			return err
		}
		return peer.CopyFrom(ctx, req, w)
	}

	out := &firstByteWriter{w: w}
	return s.withContainer(ctx, req, func(c runner.Container) error {
		err := s.Docker.ReadFiles(ctx, s.Runner.FileAccess(c), req.Path, out)
		if err != nil && out.hasWritten {
			return fmt.Errorf("%v", err) // it must not be repeated, whatever the cause
		}
		return err
	})
}

type firstByteWriter struct {
	w          io.Writer
	hasWritten bool
}

func (f *firstByteWriter) Write(p []byte) (int, error) {
	f.hasWritten = true
	return f.w.Write(p)
}

// CopyTo extracts an archive in a container, once all of it has arrived.
func (s *Service) CopyTo(ctx context.Context, req api.FilesRequest,
	archive io.Reader) (result api.CopyResult, err error) {
	release, err := s.wakePreview(ctx, req)
	if err != nil {
		return result, err
	}
	defer release()

	if req.Node != s.Self {
		peer, err := s.Peers.Client(req.Node)
		if err != nil {
			return result, err
		}
		return peer.CopyTo(ctx, req, archive)
	}

	err = s.withContainer(ctx, req, func(c runner.Container) error {
		return s.Docker.CheckDestination(ctx, s.Runner.FileAccess(c), req.Path)
	})
	if err != nil {
		return result, err
	}

	spool, err := filecopy.NewSpool(s.SpoolDir, archive)
	if err != nil {
		return result, explain(req, fmt.Errorf("receive the files, of which none was copied: %w", err))
	}
	defer spool.Close()

	err = s.withContainer(ctx, req, func(c runner.Container) error {
		return s.Runner.WriteInto(ctx, c, func() (err error) {
			result, err = s.extract(ctx, req, c, spool)
			return err
		})
	})
	return result, err
}

func (s *Service) extract(ctx context.Context, req api.FilesRequest, c runner.Container,
	spool *filecopy.Spool) (api.CopyResult, error) {
	sv, _ := s.Views.Committed().Service(req.Service)
	s.OneOffs.Count(sv.Spec)
	defer s.OneOffs.Count(sv.Spec)

	target := filecopy.Request{Dest: req.Path, Loose: req.Loose}
	plan, source, err := s.Docker.WriteFiles(ctx, s.Runner.FileAccess(c), target, spool)
	if err != nil {
		return api.CopyResult{}, err
	}

	result := api.CopyResult{
		Path: plan.Target, Files: plan.Summary.Files, Bytes: plan.Summary.Bytes, Skipped: plan.Summary.Skipped,
		Shared: s.Runner.SharedBy(req.Service, source),
	}
	if owner := plan.LastFile; owner != nil && result.Files == 1 {
		result.Owner = fmt.Sprintf("%d:%d", owner.UID, owner.GID)
		result.Mode = fmt.Sprintf("%04o", owner.Mode)
	}
	return result, nil
}

// wakePreview keeps a preview awake until release is called. A previous container needs no other to run.
func (s *Service) wakePreview(ctx context.Context, req api.FilesRequest) (release func(), err error) {
	if req.Previous || s.Previews == nil {
		return func() {}, nil
	}
	return s.Previews.Wake(ctx, req.Service)
}

// withContainer calls use with a container of this node, and again with its successor if it is replaced meanwhile.
func (s *Service) withContainer(ctx context.Context, req api.FilesRequest, use func(runner.Container) error) error {
	deadline := time.Now().Add(replacementWait)
	for {
		err := s.useContainer(ctx, req, use)
		if !errors.Is(err, engine.ErrNotFound) {
			return explain(req, err)
		}

		row, hasRow := s.Views.Committed().Container(req.Service, req.Number)
		mayAppear := hasRow && row.Node == s.Self && !req.Previous && time.Now().Before(deadline)
		if !mayAppear || !backoff.Sleep(ctx, replacementPoll) {
			return fmt.Errorf("%w: %s has no container of %s/%d; see 'orchctl describe %[3]s'",
				fsm.ErrNoSuchRow, s.Self, req.Service, req.Number)
		}
	}
}

func (s *Service) useContainer(ctx context.Context, req api.FilesRequest, use func(runner.Container) error) error {
	list, err := s.localContainers(ctx, req)
	if err != nil {
		return err
	}

	i := slices.IndexFunc(list, func(c runner.CopyTarget) bool { return c.Number == req.Number })
	if i < 0 {
		return engine.ErrNotFound
	}
	return use(list[i].Container)
}

// explain names the container in a refusal.
func explain(req api.FilesRequest, err error) error {
	if _, isRefusal := errors.AsType[filecopy.Error](err); isRefusal {
		return api.BadRequestf("%s/%d: %v", req.Service, req.Number, err)
	}
	return err
}
