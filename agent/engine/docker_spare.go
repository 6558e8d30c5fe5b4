package engine

import (
	"context"
	"fmt"
	"reflect"
	"sync"
)

// Spare creates a container under another name than that of s, and does not start it. A Run of
// the very same spec then starts this one instead of creating its own. Kill removes it by its name.
func (d *Docker) Spare(ctx context.Context, name string, s Spec) error {
	if err := d.spare(ctx, name, s); err != nil {
		return fmt.Errorf("create %s: %w", name, err)
	}
	return nil
}

func (d *Docker) spare(ctx context.Context, name string, s Spec) error {
	ctx, cancel := context.WithTimeout(ctx, changeLimit)
	defer cancel()
	if err := s.check(); err != nil {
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
	aside := p
	aside.Name = name
	id, running, err := d.claim(ctx, aside)
	if err != nil {
		return err
	}
	if running.ID != "" {
		return fmt.Errorf("%w: somebody has started it", ErrNameTaken)
	}
	d.spares.put(name, spare{id, p})
	return nil
}

// fromSpare gives the spare of p its name, and returns its ID; "" where there is none, or none of use.
func (d *Docker) fromSpare(ctx context.Context, p containerPlan) string {
	id := d.spares.take(p)
	if id == "" || d.api().ContainerRename(ctx, id, p.Name) != nil { // whoever creates one is told why
		return ""
	}
	return id
}

// spares are those that this process has made, by their names. Of others it is not known what
// they were made from.
type spares struct {
	mu   sync.Mutex
	made map[string]spare
}

type spare struct {
	id string
	of containerPlan
}

func (all *spares) put(name string, s spare) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.made == nil {
		all.made = map[string]spare{}
	}
	all.made[name] = s
}

func (all *spares) take(of containerPlan) (id string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	of.Room, of.Heir = nil, false
	for name, s := range all.made {
		if s.of.image.id == of.image.id && reflect.DeepEqual(s.of.Spec, of.Spec) && reflect.DeepEqual(s.of.layout, of.layout) {
			delete(all.made, name)
			return s.id
		}
	}
	return ""
}

func (all *spares) forget(name string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.made, name)
}
