// Package routing gives the proxy what it needs from the cluster: routing tables, turns, and
// connections to the containers of other nodes.
package routing

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/api/specfile"
	"orch/agent/network/wireguard"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/proxy"
)

// Table builds the proxy's routing table from a state. routingSecrets must complete it.
func Table(v *fsm.State, self string, restarts *LocalRestarts) proxy.Table {
	owners := v.RouteOwners()
	lost := lostNodes(v)
	t := proxy.Table{Index: v.Applied, Services: make([]proxy.Service, 0, len(v.Services))}
	t.BatchTurns = v.AtLevel() >= fsm.ResilienceLevel
	for _, s := range v.Services {
		p := proxy.Service{
			Name: s.Name, Routes: ownedRoutes(s, owners), Mode: s.Spec.Turn, HealthPath: healthPath(s.Spec), HealthHost: s.Spec.Health.Host,
			HealthTimeout: time.Duration(s.Spec.Health.Timeout),
			StripPrefix:   s.Spec.StripPrefix, TCP: s.Spec.Protocol == appspec.TCP,
			ExposeInternal: s.Spec.ExposeInternal,
			DebugHeaders:   s.Spec.DebugHeaders, CountAll: s.Spec.Scale.Count == appspec.AllRequests, Page: s.Spec.Page,
			Headers: responseHeaders(s.Spec), Redirects: redirectRules(s.Spec), Uncounted: s.Spec.Uncounted,
			MaxBody: s.Spec.MaxBody, Timeout: time.Duration(s.Spec.Timeout),
			Port: s.Spec.ContainerPort, Targets: portTargets(v, s.Name, self, restarts),
			Compress: s.Spec.Compress, Allow: specfile.AllowedPrefixes(s.Spec),
			DenyAddresses: specfile.DeniedPrefixes(s.Spec), DenyAgents: s.Spec.Deny.Agents,
			Expected: v.ExpectsContainer(s), Unchecked: s.Spec.HealthType() == appspec.HealthNone,
			SlowAfter: s.Spec.Alert.MaxP95(), FirstStart: isFirstStart(s), Stopped: v.StaysStopped(s),
			FailsTogether: v.FailsTogether(s.Name), MaxInFlight: s.Spec.MaxInFlight, LostNodes: lost,
		}

		if r := s.Spec.RateLimit; r != nil {
			p.RateLimit = proxy.RateLimit{Requests: r.Requests, Per: r.Period()}
		}

		for _, c := range v.Rows(s.Name) {
			draining := c.Desired != fsm.Running && c.Observed == fsm.Running
			if !draining && !(v.InRotation(c) && s.IsReady(c)) {
				continue
			}

			c.LocalAddr = restarts.localAddr(c)
			addr, direct := DialAddr(v, c, self)
			if addr == "" {
				continue
			}

			row := proxy.Row{Number: c.Number, Generation: c.Generation, Node: c.Node, Addr: addr, Direct: direct, Draining: draining}
			row.Fallback = c.Node != self && v.Degraded(c) // this node is up, whatever the others believe
			row.Build = c.Build

			own := s.SpecOf(c)
			p.HealthTimeout = max(p.HealthTimeout, time.Duration(own.Health.Timeout))
			row.HTTP2 = own.Protocol == appspec.HTTP2

			if healthPath(own) != p.HealthPath || own.Health.Host != p.HealthHost {
				row.HealthPath, row.HealthHost = healthPath(own), own.Health.Host
				row.NoHTTPCheck = row.HealthPath == ""
			}

			p.Rows = append(p.Rows, row)
		}

		p.CountBuilds = fsm.CountsBuilds(v, s)
		p.WatchFirstResponse = fsm.WatchesFirstResponse(v, s)
		p.RotateRounds = v.HasRegression(s)
		p.ClientAddress = clientAddressMode(s)
		addForwarding(&p, v, s.Spec)
		addReadiness(&p, v, s)
		addPreview(&p, v, s)
		t.Services = append(t.Services, p)
	}

	return t
}

// addForwarding sets how bodies and connections are handled. The defaults begin with the level at which a spec can
// turn them off.
func addForwarding(p *proxy.Service, v *fsm.State, s appspec.Spec) {
	p.NoKeepAlive = s.NeverReusesConnections()
	if v.AtLevel() < fsm.SafeDefaultsLevel {
		return
	}

	p.KeepAliveIfBusy = s.KeepAlive == nil
	p.Buffer = s.BuffersBodies()
}

func clientAddressMode(s fsm.Service) proxy.ClientAddressMode {
	switch {
	case s.RequiresClientAddress():
		return proxy.ClientAddressRequired
	case s.KeepsClientAddress():
		return proxy.ClientAddressOn
	}
	return proxy.ClientAddressOff
}

// isFirstStart reports whether a service is being rolled out, and no rollout of it has succeeded yet.
func isFirstStart(s fsm.Service) bool {
	wasGood := slices.ContainsFunc(s.Revisions, func(r fsm.Revision) bool { return r.Outcome == fsm.Good })
	return !wasGood && s.Newest().Outcome == fsm.Rolling
}

// portTargets returns the containers of a service that accept connections on any port. They include
// unhealthy ones, which may need each other to become healthy.
func portTargets(v *fsm.State, service, self string, restarts *LocalRestarts) (out []proxy.Target) {
	for _, c := range v.Rows(service) {
		n, ok := v.Node(c.Node)
		if !ok || n.Status == fsm.NodeLeft || c.Desired != fsm.Running || c.Observed != fsm.Running {
			continue
		}
		t := proxy.Target{Number: c.Number, Generation: c.Generation, Node: c.Node}
		onDeadPeer := c.Node != self && n.Status == fsm.NodeDead
		t.Fallback = !c.Status || onDeadPeer
		if a, err := netip.ParseAddrPort(restarts.localAddr(c)); err == nil && c.Node == self {
			t.IP = a.Addr()
		}
		out = append(out, t)
	}
	return out
}

// healthPath returns the path of the HTTP health check, or "" if the declared port has none.
func healthPath(s appspec.Spec) string {
	if s.HealthType() != appspec.HealthHTTP || s.HealthPort() != s.ContainerPort {
		return ""
	}
	return s.Health.Path
}

// responseHeaders and redirectRules sort their results, so that equal specs give equal tables.
func responseHeaders(s appspec.Spec) (out []proxy.Header) {
	for _, name := range slices.Sorted(maps.Keys(s.Headers)) {
		out = append(out, proxy.Header{Name: name, Value: s.Headers[name]})
	}
	return out
}

func redirectRules(s appspec.Spec) (out []proxy.Redirect) {
	for _, from := range slices.Sorted(maps.Keys(s.Redirect)) {
		r := proxy.Redirect{From: appspec.NormalHost(from), To: s.Redirect[from]}
		if strings.HasPrefix(from, "/") {
			r.From = appspec.NormalRoute("", from).Path
		}
		out = append(out, r)
	}
	return out
}

// ownedRoutes returns the routes that a service owns, in each form that a request path may have:
// clients may or may not escape a character.
func ownedRoutes(s fsm.Service, owners map[appspec.Route]string) []string {
	routes := make([]string, 0, len(s.Spec.Routes))
	for _, host := range s.Spec.Names() {
		first := len(routes)
		for _, r := range s.Spec.Routes {
			own := appspec.NormalRoute(host, r)
			if owners[own] != s.Name {
				continue
			}

			written := cmp.Or(strings.TrimRight(r, "/"), "/") // /docs/ also serves /docs, which it owns
			for _, form := range [...]string{written, own.Path, (&url.URL{Path: own.Path}).EscapedPath()} {
				if form = own.Host + form; !slices.Contains(routes[first:], form) {
					routes = append(routes, form)
				}
			}
		}
	}

	return routes
}

// DialAddr returns the address at which node self reaches a container: the bridge address on the
// same machine, which bypasses docker-proxy, and otherwise the published port. With WireGuard, only
// wireguard.Tunnel.Dial can connect to the latter.
func DialAddr(v *fsm.State, c fsm.Container, self string) (addr string, direct bool) {
	if c.Node == self && c.LocalAddr != "" {
		return c.LocalAddr, true
	}
	n, ok := v.Node(c.Node)
	if !ok {
		return "", false
	}
	if v.WireGuard.Mode == fsm.WireGuardOn && c.Node != self {
		peer, _ := v.WireGuardPeer(c.Node) // a node without an entry must be unreachable
		n.Addr = wireguard.Addr(peer).String()
	}
	return net.JoinHostPort(n.Addr, strconv.Itoa(c.Port)), false
}
