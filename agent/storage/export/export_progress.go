package export

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"github.com/docker/go-units"

	"orch/agent/api"
)

// leaderProgressTimeout is short, because the status of an export is useful without its progress.
const leaderProgressTimeout = time.Second

// exportStep is what an export is doing. Only the leader knows it, and only in memory.
type exportStep struct {
	what string
	// size is what the step is expected to write, or 0 if that is unknown.
	size    int64
	written atomic.Int64
	// left counts the images and bundles after this step.
	left int
}

func (s *exportStep) String() string {
	text := s.what
	written := s.written.Load()
	if written > 0 {
		text += ", " + units.BytesSize(float64(written))
	}
	if written > 0 && written <= s.size { // an archive is a little larger than its image
		text += " of " + units.BytesSize(float64(s.size))
	}
	if s.left > 0 {
		text += fmt.Sprintf("; images and mounts left after it: %d", s.left)
	}
	return text
}

// counting returns a function like write that counts its bytes, from 0 at each call.
func (s *exportStep) counting(write func(io.Writer) error) func(io.Writer) error {
	return func(w io.Writer) error {
		s.written.Store(0)
		return write(io.MultiWriter(w, s))
	}
}

func (s *exportStep) Write(p []byte) (int, error) {
	s.written.Add(int64(len(p)))
	return len(p), nil
}

// ExportProgress describes the export that the leader is storing, or returns "" if that is unknown.
func (s *Service) ExportProgress(ctx context.Context) string {
	if step := s.step.Load(); step != nil {
		return step.String()
	}

	leader, err := s.Member.Peers.LeaderClient()
	if err != nil || api.HopCount(ctx) > 1 {
		return ""
	}

	ctx, cancel := context.WithTimeout(ctx, leaderProgressTimeout)
	defer cancel()

	status, err := leader.Export(ctx)
	if err != nil || status == nil {
		return ""
	}
	return status.Progress
}
