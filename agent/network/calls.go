package network

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"

	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

// caller is where a connection comes from. The zero value is this host, or a container that orch
// does not run. Both have no project.
type caller struct{ service, project string }

// addressIndex has the running containers of this node by address, for one version of the state.
type addressIndex struct {
	changed uint64
	callers map[netip.Addr]caller
}

// callGuard decides which containers may call which services, and records the calls.
type callGuard struct {
	*Network
	index atomic.Pointer[addressIndex]
	log   *callLog
}

func (g *callGuard) rowAt(v *fsm.State, addr netip.Addr) (caller, bool) {
	index := g.index.Load()
	if index == nil || index.changed != v.Changed {
		index = &addressIndex{v.Changed, map[netip.Addr]caller{}}
		for _, row := range v.Containers {
			if a, err := netip.ParseAddrPort(row.LocalAddr); err == nil && row.Node == g.cfg.NodeID && row.Observed == fsm.Running {
				sv, _ := v.Service(row.Service)
				index.callers[a.Addr()] = caller{sv.Name, sv.Spec.Project}
			}
		}
		g.index.Store(index)
	}
	from, ok := index.callers[addr]
	return from, ok
}

// askEngine identifies a container that has no row, or whose row does not have its address yet.
func (g *callGuard) askEngine(addr netip.Addr) (from caller, ok bool) {
	bridge, onOwnNetwork := g.projects.bridgeAt(addr)
	project := bridge.caller.Project
	labels, err := g.cfg.Engine.LabelsAt(bridge.ID, addr)
	if labels[runner.LabelCluster] != g.member.Identity.ClusterID() {
		return caller{project: project}, err == nil || onOwnNetwork
	}
	sv, exists := g.views.View().Service(labels[runner.LabelService])
	if !onOwnNetwork {
		project = sv.Spec.Project
	}
	return caller{sv.Name, project}, exists || onOwnNetwork
}

// decide reports whether the container at an address may call a service. It waits for the engine only
// for a call from the default bridge to an isolated project, because the address in a row may have
// passed to another container. identified is false if the engine may know more about the caller.
func (g *callGuard) decide(addr netip.Addr, callee string) (from caller, allowed, identified bool) {
	v := g.views.View()
	from, identified = g.rowAt(v, addr)

	to, exists := v.Service(callee)
	bridge, onOwnNetwork := g.projects.bridgeAt(addr)
	switch {
	case onOwnNetwork:
		onBridge := bridge.callerIn(v)
		project := onBridge.Project
		if from.project != project {
			from, identified = caller{project: project}, false
		}
		if g.IsClosed(addr) && !v.IsIsolated(project) { // the state is older than the network
			return from, to.Spec.Project == project, identified
		}
		return from, mayCallFrom(v, onBridge, from.service, &to.Spec), identified
	case addr.IsLoopback() || g.Discovery.Block().Contains(addr):
		return caller{}, true, true
	case !exists:
		return from, !v.HasIsolatedProject(), true
	case v.IsIsolated(to.Spec.Project):
		if current, ok := g.askEngine(addr); ok {
			from = current
		} else if !identified {
			return from, false, true
		}
		identified = true
	}

	return from, v.MayCall(fsm.Caller{Project: from.project}, &to.Spec), identified
}

// mayCallFrom reports whether a container on a bridge may call a service. service is the container's, if that is
// known. An outdated container is also on its service's new networks, so that an update fails no call.
func mayCallFrom(v *fsm.State, bridge fsm.Caller, service string, callee *appspec.Spec) bool {
	if v.MayCall(bridge, callee) {
		return true
	}
	sv, exists := v.Service(service)
	return exists && sv.Spec.Project == bridge.Project && v.MayCall(fsm.CallerOf(&sv.Spec), callee)
}

// withCaller calls record at once, or else when the engine has identified the caller.
func (g *callGuard) withCaller(addr netip.Addr, from caller, identified bool, record func(caller)) {
	if identified {
		record(from)
		return
	}
	go func() { // ends within the engine's short timeout
		from, _ := g.askEngine(addr)
		record(from)
	}()
}

// AdmitCall is the proxy's check of a connection to a service address; see proxy.Config.
func (n *Network) AdmitCall(conn *net.TCPConn, peer netip.Addr, service string) (closed func(), ok bool) {
	g := n.calls
	from, allowed, identified := g.decide(peer, service)
	if !allowed {
		g.recordRefusal(peer, from, identified, service)
		return nil, false
	}
	call := g.log.open(conn, from, service)
	g.withCaller(peer, from, identified, func(from caller) { g.log.identify(call, from) })
	return func() { g.log.close(call) }, true
}

// TrustsCall reports whether a caller may set forwarding headers; see proxy.Config. A call into or out of an
// isolated project may not, because those projects need not trust each other.
func (n *Network) TrustsCall(peer netip.Addr, service string) bool {
	v := n.views.View()
	if !v.HasIsolatedProject() {
		return true
	}

	to, exists := v.Service(service)
	from, allowed, _ := n.calls.decide(peer, service)
	if !exists || !allowed {
		return false
	}

	crossesIsolation := v.IsIsolated(from.project) || v.IsIsolated(to.Spec.Project)
	return from.project == to.Spec.Project || !crossesIsolation
}

func (g *callGuard) recordRefusal(addr netip.Addr, from caller, identified bool, callee string) {
	g.withCaller(addr, from, identified, func(from caller) { g.log.refuse(from, callee) })
}

// prepareCall decides whether a SYN to a service address is accepted, so that a refused call never
// seems to connect.
func (n *Network) prepareCall(ctx context.Context, from, to netip.AddrPort) bool {
	if v := n.views.View(); v.HasIsolatedProject() {
		callee := serviceAt(v, n.Discovery.Address, to.Addr())
		if callee == nil {
			return false
		}
		if caller, allowed, identified := n.calls.decide(from.Addr(), callee.Name); !allowed {
			n.calls.recordRefusal(from.Addr(), caller, identified, callee.Name)
			return false
		}
	}
	return n.proxy.Prepare(ctx, from, to)
}

// serviceAt returns the service that has an address, itself or for one of its replicas, or nil.
func serviceAt(v *fsm.State, address func(number int) netip.Addr, addr netip.Addr) *fsm.Service {
	for i := range v.Services {
		sv := &v.Services[i]
		if address(sv.AddressNumber) == addr {
			return sv
		}
		for _, number := range sv.ReplicaAddresses {
			if address(number) == addr {
				return sv
			}
		}
	}
	return nil
}

// RunCalls ends the connections that a change has made forbidden. A client that keeps its
// connection to the proxy would otherwise go on being served.
func (n *Network) RunCalls(ctx context.Context) error {
	changed, unsubscribe := n.views.Subscribe()
	defer unsubscribe()
	for checked := uint64(0); ; {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
		if v := n.views.View(); v.Changed != checked && v.HasIsolatedProject() {
			checked = v.Changed
			n.calls.log.endForbidden(func(from caller, callee string) bool { return mayContinue(v, from, callee) })
		}
	}
}

// mayContinue reports whether a call that was admitted is still allowed.
func mayContinue(v *fsm.State, from caller, callee string) bool {
	to, exists := v.Service(callee)
	if !exists {
		return true
	}

	project := currentProject(v, from)
	if sv, ok := v.Service(from.service); ok && sv.Spec.Project == project {
		return v.ServiceMayCall(&sv.Spec, &to.Spec)
	}
	return v.MayCall(fsm.Caller{Project: project}, &to.Spec)
}

// currentProject returns a caller's project, which changes if its service is adopted.
func currentProject(v *fsm.State, from caller) string {
	from.project = v.CurrentProjectName(from.project)
	if sv, ok := v.Service(from.service); ok && !v.IsIsolated(from.project) {
		return sv.Spec.Project
	}
	return from.project
}
