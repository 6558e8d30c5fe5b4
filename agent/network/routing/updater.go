package routing

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"

	"orch/agent/cluster"
	"orch/agent/host/handover"
	"orch/agent/network/discovery"
	"orch/fsm"
	"orch/proxy"
)

// Updater keeps the proxy's routing table in step with the state.
type Updater struct {
	Views        *cluster.Views
	Proxy        *proxy.Proxy
	Predecessor  *handover.Predecessor // may be nil
	Discovery    *discovery.Discovery  // may be nil
	Restarts     *LocalRestarts
	ClusterKey   func() []byte
	Certificates func(*fsm.State) *proxy.TLSMaterial
	Logger       *slog.Logger

	mu      sync.Mutex // so that an older table never replaces a newer one
	secrets routingSecrets
}

// Run passes each new routing table to the proxy and to the predecessor's, until ctx is
// done.
func (u *Updater) Run(ctx context.Context) error {
	changed, unsubscribe := u.Views.Subscribe()
	defer unsubscribe()

	for {
		u.Update()

		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// Update passes the table of the current state to the proxies.
func (u *Updater) Update() {
	u.mu.Lock()
	defer u.mu.Unlock()

	v, canServe := u.Views.ServingView()
	next := Table(v, u.Views.Self, u.Restarts)
	u.secrets.log = u.Logger
	u.secrets.addTo(&next, v, u.ClusterKey())
	next.Unavailable, next.TLS = u.Views.Unavailable(), u.Certificates(v)

	for i, s := range v.Services {
		next.Services[i].DiscoveryAddr = u.Discovery.Address(s.AddressNumber)
		next.Services[i].Replicas = u.replicaTargets(v, s, next.Services[i].Expected)
	}

	if !canServe {
		next.Unavailable = true
		next.Services = nil
	}

	u.Proxy.SetTable(next)
	u.Predecessor.SetTable(next)
}

// replicaTargets returns where the addresses of a service's replicas lead. expected is that of the
// service.
func (u *Updater) replicaTargets(v *fsm.State, sv fsm.Service, expected bool) (out []proxy.Replica) {
	for i, address := range sv.ReplicaAddresses {
		r := proxy.Replica{Target: proxy.Target{Number: i + 1}, DiscoveryAddr: u.Discovery.Address(address)}
		r.Expected = expected
		if row, ok := v.Container(sv.Name, r.Number); ok {
			// A row that is not meant to run counts like a missing one: it is expected if the service is.
			r.Expected = v.ExpectsRow(sv, row) || (expected && row.Desired != fsm.Running)
			node, _ := v.Node(row.Node)
			r.Node, r.Lost = row.Node, row.Node != u.Views.Self && (node.Status == fsm.NodeDead || node.Status == fsm.NodeLeft)
			if row.Observed == fsm.Running && node.Status != fsm.NodeLeft {
				r.Generation = row.Generation
			}
			if a, err := netip.ParseAddrPort(u.Restarts.localAddr(row)); err == nil && row.Node == u.Views.Self {
				r.IP = a.Addr()
			}
		}

		out = append(out, r)
	}

	return out
}
