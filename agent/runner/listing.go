package runner

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"
)

// A repair takes about ten passes, and the cost of a listing grows with the containers in it. Between
// full listings, a pass therefore lists only the services that have had an event or an operation. It
// sees the others as they were in the last full listing, and starts no operation on their rows.

const (
	// allServices stands for a change that may concern any container.
	allServices = ""
	// maxListedServices is how many services a pass lists one by one, before one full listing is cheaper.
	maxListedServices = 3
)

// listingScope has the services whose containers a pass has listed. It is nil if that is all of them.
type listingScope []string

func (s listingScope) includes(service string) bool { return s == nil || slices.Contains(s, service) }

// fullListing is the last listing of all containers. Only passes use it.
type fullListing struct {
	containers []Container
	expires    time.Time
}

// changedServices has the services whose containers may differ from the last full listing.
type changedServices struct {
	mu    sync.Mutex
	names map[string]bool
}

func (cs *changedServices) add(service string) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.names == nil {
		cs.names = map[string]bool{}
	}
	cs.names[service] = true
}

// nextScope returns what to list now. Before a full listing, it empties the set.
func (cs *changedServices) nextScope() listingScope {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if len(cs.names) == 0 || len(cs.names) > maxListedServices || cs.names[allServices] {
		clear(cs.names)
		return nil
	}
	return slices.Sorted(maps.Keys(cs.names))
}

// listForPass returns all of this node's containers, and the services for which it has asked the engine.
func (r *Runner) listForPass(ctx context.Context, busy map[rowKey]bool) ([]Container, listingScope, error) {
	for k, isBusy := range busy {
		if isBusy { // its container may hold a port or a volume before an event says so
			r.changed.add(k.service)
		}
	}

	if r.reportsAddresses() || !time.Now().Before(r.lastListing.expires) {
		r.changed.add(allServices)
	}

	scope := r.changed.nextScope()
	list, err := r.listScope(ctx, scope)
	if err != nil {
		r.changed.add(allServices)
		return nil, nil, err
	}

	if scope == nil {
		r.lastListing = fullListing{slices.Clone(list), time.Now().Add(r.cfg.Interval)}
	}

	return list, scope, nil
}

// listScope lists the containers in scope, and adds the others from the last full listing.
func (r *Runner) listScope(ctx context.Context, scope listingScope) ([]Container, error) {
	if scope == nil {
		return r.listContainers(ctx)
	}

	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()

	list := slices.DeleteFunc(slices.Clone(r.lastListing.containers), func(c Container) bool {
		return scope.includes(c.Labels[LabelService])
	})

	for _, service := range scope {
		labels := r.nodeLabels()
		labels[LabelService] = service
		found, err := r.engine.List(ctx, labels)
		if err != nil {
			return nil, fmt.Errorf("list this node's containers: %w", err)
		}

		r.records.describeRuns(found)
		list = append(list, found...)
	}

	return list, nil
}
