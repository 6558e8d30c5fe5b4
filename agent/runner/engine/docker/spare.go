package docker

import (
	"context"
	"fmt"
	"reflect"
	"sync"

	"orch/agent/runner/engine"
)

// CreateSpare creates a container for s under a different name, and does not start it. A later Run
// of an identical spec starts this container instead of creating one. Kill removes it by name.
func (d *Engine) CreateSpare(ctx context.Context, name string, s engine.Spec) error {
	if err := d.createSpare(ctx, name, s); err != nil {
		return fmt.Errorf("create %s: %w", name, err)
	}
	return nil
}

func (d *Engine) createSpare(ctx context.Context, name string, s engine.Spec) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()

	if err := s.Validate(); err != nil {
		return err
	}
	if err := d.connect(ctx); err != nil {
		return err
	}

	// A spare creates no volume: its directory may have been moved to another node.
	p, err := d.planContainer(ctx, s)
	if err != nil {
		return err
	}

	renamed := p
	renamed.Name = name

	id, running, err := d.claimName(ctx, renamed)
	if err != nil {
		return err
	}
	if running.ID != "" {
		return fmt.Errorf("%w: the spare was started externally", engine.ErrNameTaken)
	}

	d.spares.put(name, spareContainer{id, p})
	return nil
}

// claimSpare renames the spare for p and returns its ID, or "" if there is no usable spare.
func (d *Engine) claimSpare(ctx context.Context, p containerPlan) string {
	id := d.spares.take(p)
	if id == "" || d.api().ContainerRename(ctx, id, p.Name) != nil { // the create that follows reports the cause
		return ""
	}
	return id
}

// spareSet holds the spares that this process has created. Other spares cannot be used, because
// their specs are unknown.
type spareSet struct {
	mu     sync.Mutex
	byName map[string]spareContainer
}

type spareContainer struct {
	id   string
	plan containerPlan
}

func (ss *spareSet) put(name string, s spareContainer) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	if ss.byName == nil {
		ss.byName = map[string]spareContainer{}
	}
	ss.byName[name] = s
}

func (ss *spareSet) take(plan containerPlan) (id string) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	plan.WaitForSlot, plan.StartWhenPortFree = nil, false
	for name, s := range ss.byName {
		if s.plan.image.id == plan.image.id && reflect.DeepEqual(s.plan.Spec, plan.Spec) && reflect.DeepEqual(s.plan.layout, plan.layout) {
			delete(ss.byName, name)
			return s.id
		}
	}
	return ""
}

func (ss *spareSet) forget(name string) {
	ss.mu.Lock()
	defer ss.mu.Unlock()
	delete(ss.byName, name)
}
