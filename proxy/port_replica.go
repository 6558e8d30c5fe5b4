package proxy

import (
	"context"
	"net/netip"
)

// Replica is a container that has an address of its own. Connections to that address reach it for
// as long as it runs, whether it is healthy, starting or stopping. Drains do not wait for them,
// because the members of a cluster never close the connections to each other.
type Replica struct {
	// Target has no Node if the replica has no container, and no Generation if that is not running.
	Target
	DiscoveryAddr netip.Addr `json:"Inside,omitzero"`
	// Lost is true if its node is dead or has left.
	Lost bool `json:"Lost,omitempty"`
	// Expected is like that of the service, for this replica alone.
	Expected bool `json:"Expected,omitzero"`
}

// replica is a Replica with its connections.
type replica struct {
	Replica
	slots *upstream
	// lost is done when its node is lost.
	lost     context.Context
	markLost context.CancelFunc
}

// addressOwner is the service that has an address, and the replica unless that is 0.
type addressOwner struct {
	service string
	replica int
}

// updateReplicas gives the services of a new table their replicas. It ends the connections to those
// whose node was lost, which would otherwise hang. p.mu must be held.
func (p *Proxy) updateReplicas(old, next *routingTable) {
	for _, s := range next.services {
		for _, r := range s.Replicas {
			current, was := &replica{Replica: r}, old.replica(s.Name, r.Number)
			if was != nil && r.Lost && !was.Lost {
				was.markLost()
				was = nil
			}

			if was != nil {
				current.slots = was.slots
				current.lost = was.lost
				current.markLost = was.markLost
			} else {
				current.slots = &upstream{Row: Row{Number: r.Number}, limit: uint64(p.cfg.MaxInFlight), stats: p.statsOf(s.Name, r.Number)}
				current.lost, current.markLost = context.WithCancel(context.Background())
			}

			s.replicas = append(s.replicas, current)
			if r.DiscoveryAddr.IsValid() {
				next.byAddr[r.DiscoveryAddr] = addressOwner{s.Name, r.Number}
			}
		}
	}
}

// replica returns nil if there is none. It accepts a nil receiver.
func (r *routingTable) replica(service string, number int) *replica {
	if r == nil || r.services[service] == nil {
		return nil
	}
	return r.services[service].replica(number)
}

func (s *service) replica(number int) *replica {
	if number < 1 || number > len(s.replicas) {
		return nil
	}
	return s.replicas[number-1]
}

// connectReplica connects to the replica of d. It waits up to Hold for one that is starting or
// whose orchd is restarting, but not for one that has no container or a lost node, unless it is
// Expected.
func (rs *requestState) connectReplica(ctx context.Context, d destination) (*targetConn, error) {
	for {
		rs.routing = rs.proxy.routing.Load()
		r := rs.routing.replica(d.service, d.replica)
		if r == nil || (r.Node == "" && !r.Expected) {
			return nil, errNoUpstream
		}
		rs.service = rs.routing.services[d.service]
		tc, err := rs.proxy.dialReplica(ctx, rs.service, d, r)
		if err == nil || r.Lost {
			return tc, err
		}
		if err := rs.waitToRedial(ctx, err, r.Expected, failIfClosed); err != nil {
			return nil, err
		}
	}
}

func (p *Proxy) dialReplica(ctx context.Context, s *service, d destination, r *replica) (*targetConn, error) {
	if r.Generation == 0 {
		return nil, errNoUpstream
	}
	if !r.slots.claim(unlimited) {
		return nil, errBusy
	}
	stream, err := p.dialTarget(ctx, s, r.Target, d)
	if err != nil {
		r.slots.release()
		return nil, err
	}
	return &targetConn{container: r.container(d.service), stream: stream, slots: r.slots, lost: r.lost}, nil
}

// localTarget returns the container of this node that a connection is for.
func (p *Proxy) localTarget(s *service, to ContainerPort) (Target, bool) {
	matches := func(t Target) bool {
		return t.Node == p.cfg.Node && t.Number == to.Number && t.Generation == to.Generation
	}
	for _, t := range s.Targets {
		if matches(t) {
			return t, true
		}
	}
	if r := s.replica(to.Number); r != nil && r.Generation != 0 && matches(r.Target) {
		return r.Target, true
	}
	return Target{}, false
}
