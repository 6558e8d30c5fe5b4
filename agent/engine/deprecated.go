package engine

import (
	"context"
	"fmt"
	"time"
)

// ImageID returns the ID of an image, or "" if the engine does not have it.
//
// Deprecated: Use Image.
func (d *Docker) ImageID(ctx context.Context, image string) (string, error) {
	found, err := d.Image(ctx, image)
	return found.ID, err
}

// ImageID returns "", because an executable has no ID.
//
// Deprecated: Use Image.
func (p *Process) ImageID(ctx context.Context, image string) (string, error) {
	found, err := p.Image(ctx, image)
	return found.ID, err
}

// Replace kills and removes the container old, then runs s, which may reuse its port and name.
// The old container is removed even if s fails to start.
//
// Deprecated: Use Kill and Run.
func (d *Docker) Replace(ctx context.Context, old string, s Spec) (Container, error) {
	if err := d.Kill(ctx, old); err != nil {
		return Container{}, fmt.Errorf("replace %.12s: %w", old, err)
	}
	return d.Run(ctx, s)
}

// Replace kills and removes the container old, then runs s, which may reuse its port and name.
// The old container is removed even if s fails to start.
//
// Deprecated: Use Kill and Run.
func (p *Process) Replace(ctx context.Context, old string, s Spec) (Container, error) {
	if err := p.Kill(ctx, old); err != nil {
		return Container{}, fmt.Errorf("replace %.12s: %w", old, err)
	}
	return p.Run(ctx, s)
}

// withDeprecatedFields returns s with Room, Heir and Talks moved to the fields that replace them.
// Every method that runs a Spec calls it first.
func (s Spec) withDeprecatedFields() Spec {
	if s.WaitForSlot == nil {
		s.WaitForSlot = s.Room
	}
	if s.Attach == nil {
		s.Attach = s.Talks
	}
	s.StartWhenPortFree = s.StartWhenPortFree || s.Heir
	s.Room, s.Heir, s.Talks = nil, false, nil
	return s
}

// Deprecated: Use [Docker.CreateSpare].
func (d *Docker) Spare(ctx context.Context, name string, s Spec) error {
	return d.CreateSpare(ctx, name, s)
}

// Deprecated: Use [Docker.CPUTime].
func (d *Docker) Used(ctx context.Context, id string) (time.Duration, error) {
	return d.CPUTime(ctx, id)
}

// Deprecated: Use [Process.CPUTime].
func (p *Process) Used(ctx context.Context, id string) (time.Duration, error) {
	return p.CPUTime(ctx, id)
}

// Deprecated: Use [ExecResult].
type Ended = ExecResult
