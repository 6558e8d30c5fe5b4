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
	aside := s
	aside.Name = name
	id, running, err := d.claim(ctx, aside)
	if err != nil {
		return err
	}
	if running.ID != "" {
		return fmt.Errorf("%w: somebody has started it", ErrNameTaken)
	}
	d.spares.put(name, spare{id, s})
	return nil
}

// fromSpare gives the spare of s its name, and returns its ID; "" where there is none, or none of use.
func (d *Docker) fromSpare(ctx context.Context, s Spec) string {
	id := d.spares.take(s)
	if id == "" || d.api().ContainerRename(ctx, id, s.Name) != nil { // whoever creates one is told why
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
	of Spec
}

func (all *spares) put(name string, s spare) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.made == nil {
		all.made = map[string]spare{}
	}
	all.made[name] = s
}

func (all *spares) take(of Spec) (id string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	of.Room, of.Heir = nil, false
	for name, s := range all.made {
		if reflect.DeepEqual(s.of, of) {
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
