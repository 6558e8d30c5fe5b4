package network

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/cluster/datadir"
	"orch/agent/lib/backoff"
	"orch/agent/network/discovery"
	"orch/agent/network/firewall"
	"orch/fsm"
	"orch/fsm/appspec"
)

// portRedirect maintains the firewall rules that lead the undeclared ports of the service addresses
// to the proxy, and those that isolate projects. Its methods accept a nil receiver, for a node without service addresses.
type portRedirect struct {
	block    netip.Prefix
	rules    *firewall.Redirect // nil with --firewall off
	identity *datadir.IdentityStore
	views    *cluster.Views
	log      *slog.Logger
}

func newPortRedirect(n *Network) *portRedirect {
	d, views := n.Discovery, n.views
	if !d.Block().IsValid() {
		return nil
	}
	r := &portRedirect{block: d.Block(), identity: n.member.Identity, views: views, log: n.cfg.Logger}
	if !n.cfg.FirewallOff {
		r.rules = firewall.NewRedirect(firewall.RedirectConfig{
			ServiceRange: d.Block(), Listener: d.RedirectAddress(), WildcardPort: n.cfg.wildcardProxyPort(), Prepare: n.prepareCall, Logger: n.cfg.Logger,
			Isolation: n.isolation, HasClosedNetwork: func() bool { return n.projects.known.Load().hasClosed },
			Unready: func() []netip.AddrPort { return unreadyAddrs(views.View(), d.Address) },
		})
	}
	return r
}

// Run maintains the rules once the node is in a cluster. With --firewall off it removes those of an
// earlier run.
func (r *portRedirect) Run(ctx context.Context) error {
	if r == nil || !r.identity.WaitJoined(ctx) {
		return nil
	}
	if r.rules == nil {
		if err := firewall.RemoveRedirect(ctx, r.block); err != nil && ctx.Err() == nil {
			r.log.Warn("failed to remove the firewall rules of an earlier run", "reason", err)
		}
		return nil
	}
	changed, unsubscribe := r.views.Subscribe()
	defer unsubscribe()
	r.rules.Run(ctx, changed)
	return nil
}

// unreadyAddrs returns the ports of service addresses that have a listener although no container is
// known to listen behind them. An HTTP service outside a project responds with 503 instead.
func unreadyAddrs(v *fsm.State, address func(number int) netip.Addr) (out []netip.AddrPort) {
	for _, s := range v.Services {
		for _, number := range s.ReplicaAddresses { // their connections ignore the health check
			if a := address(number); a.IsValid() {
				out = append(out, netip.AddrPortFrom(a, uint16(s.Spec.ContainerPort)))
			}
		}
		switch a := address(s.AddressNumber); {
		case !a.IsValid() || s.Asleep || len(v.ReadyRows(s)) > 0:
		case s.Spec.Protocol == appspec.TCP:
			out = append(out, netip.AddrPortFrom(a, uint16(s.Spec.ContainerPort)))
		case s.Spec.Project != "":
			out = append(out, netip.AddrPortFrom(a, uint16(s.Spec.ContainerPort)), netip.AddrPortFrom(a, 80))
		}
	}
	return out
}

// isolationPollInterval is the time between checks of a wait that lasts for one run of iptables.
const isolationPollInterval = 10 * time.Millisecond

// waitForIsolation returns once the rules that isolate projects are set, or have failed. They are
// missing after a reboot, and when the first project has just been isolated.
func (r *portRedirect) waitForIsolation(ctx context.Context) error {
	for r != nil && r.rules != nil && !r.rules.Isolating() && r.views.View().HasIsolatedProject() {
		if !backoff.Sleep(ctx, isolationPollInterval) {
			return fmt.Errorf("wait for the firewall rules that isolate projects: %w", ctx.Err())
		}
	}
	return nil
}

func (r *portRedirect) works() bool {
	return r != nil && r.rules != nil && r.rules.State().Reason == ""
}

// Impairments reports that the rules cannot be set, if that is likely to matter.
func (r *portRedirect) Impairments() []api.Impairment {
	if r == nil || r.rules == nil {
		return nil
	}

	s := r.rules.State()
	if s.Reason != "" && r.views.View().HasIsolatedProject() {
		return []api.Impairment{{
			What: "isolation", Reason: "the firewall rules that isolate projects cannot be set: " + s.Reason, Since: s.Since,
			Meaning: openHostPorts + ", and only the declared port of each service; " +
				"orchd needs root, iptables and the kernel modules xt_socket, xt_multiport, xt_mark and ipt_REJECT",
		}}
	}

	if s.Reason == "" || !hasCooperatingServices(r.views.View()) {
		return nil
	}

	return []api.Impairment{{
		What: "service ports", Reason: "the NAT rules for service names cannot be set: " + s.Reason, Since: s.Since,
		Meaning: "containers on that node reach only the declared port of each service; orchd needs root, iptables and the kernel module xt_socket",
	}}
}

// Notes reports the same consequence of --firewall off, which is no fault.
func (r *portRedirect) Notes() []string {
	if r == nil || r.rules != nil || !hasCooperatingServices(r.views.View()) {
		return nil
	}
	return []string{r.views.Self + " runs with --firewall off, so its containers reach only the declared port of each service"}
}

// hasCooperatingServices reports whether containers are likely to connect to other services: one is
// reachable only by name, or a project has several.
func hasCooperatingServices(v *fsm.State) bool {
	projects := map[string]bool{}
	return slices.ContainsFunc(v.Services, func(s fsm.Service) bool {
		shared := s.Spec.Project != "" && projects[s.Spec.Project]
		projects[s.Spec.Project] = true
		return shared || !s.Spec.Public()
	})
}

// RemoveServiceAddresses removes the route and the firewall rules of a node's service addresses.
func RemoveServiceAddresses(ctx context.Context, dataDir string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, removeRulesTimeout)
	defer cancel()
	discovery.RemoveWith(dataDir, func(block netip.Prefix) { err = firewall.RemoveRedirect(ctx, block) })
	return err
}
