package agent

import (
	"context"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/inside"
	"orch/fsm"
	"orch/proxy"
)

// routingTable turns a view into what this node's proxy serves from.
func routingTable(v *fsm.State, self string, m *localRestarts) proxy.Table {
	owners := v.RouteOwners()
	t := proxy.Table{Index: v.Applied, Services: make([]proxy.Service, 0, len(v.Services))}
	for _, s := range v.Services {
		p := proxy.Service{
			Name: s.Name, Routes: ownedRoutes(s, owners), Mode: s.Spec.Turn, HealthPath: healthPath(s.Spec), HealthHost: s.Spec.Health.Host, HealthTimeout: time.Duration(s.Spec.Health.Timeout),
			StripPrefix: s.Spec.StripPrefix, TCP: s.Spec.Protocol == fsm.TCP, ExposeInternal: s.Spec.ExposeInternal, DebugHeaders: s.Spec.DebugHeaders, CountAll: s.Spec.Scale.Count == fsm.AllRequests, Page: s.Spec.Page, Headers: responseHeaders(s.Spec), Redirects: redirectRules(s.Spec), Uncounted: s.Spec.Uncounted,
			MaxBody: s.Spec.MaxBody, Timeout: time.Duration(s.Spec.Timeout),
		}
		for _, c := range v.Rows(s.Name) {
			draining := c.Desired != fsm.Running && c.Observed == fsm.Running
			if !draining && !v.InRotation(c) {
				continue
			}
			c.LocalAddr = m.localAddr(c)
			addr, direct := dialAddr(v, c, self)
			if addr == "" {
				continue
			}
			row := proxy.Row{Number: c.Number, Generation: c.Generation, Node: c.Node, Addr: addr, Direct: direct, Draining: draining}
			row.Fallback = c.Node != self && v.Degraded(c) // this orchd runs, whatever the others think
			own := s.SpecOf(c)
			row.HTTP2 = own.Protocol == fsm.HTTP2
			if healthPath(own) != p.HealthPath || own.Health.Host != p.HealthHost {
				row.HealthPath, row.HealthHost = healthPath(own), own.Health.Host
				row.Unasked = row.HealthPath == ""
			}
			p.Rows = append(p.Rows, row)
		}
		t.Services = append(t.Services, p)
	}
	return t
}

// healthPath is where containers are asked by HTTP for their health; empty where they are not.
func healthPath(s fsm.Spec) string {
	if s.HealthType() != fsm.AskHTTP {
		return ""
	}
	return s.Health.Path
}

// responseHeaders and redirects stand in one order: a table that says the same is no other.
func responseHeaders(s fsm.Spec) (out []proxy.Header) {
	for _, name := range slices.Sorted(maps.Keys(s.Headers)) {
		out = append(out, proxy.Header{Name: name, Value: s.Headers[name]})
	}
	return out
}

func redirectRules(s fsm.Spec) (out []proxy.Redirect) {
	for _, from := range slices.Sorted(maps.Keys(s.Redirect)) {
		r := proxy.Redirect{From: fsm.NormalHost(from), To: s.Redirect[from]}
		if strings.HasPrefix(from, "/") {
			r.From = fsm.NormalRoute("", from).Path
		}
		out = append(out, r)
	}
	return out
}

// ownedRoutes are the routes of a service that are its own, in every way in which the path of
// a request has them: a client may escape a letter or not.
func ownedRoutes(s fsm.Service, owners map[fsm.Route]string) []string {
	routes := make([]string, 0, len(s.Spec.Routes))
	for _, host := range s.Spec.Names() {
		first := len(routes)
		for _, r := range s.Spec.Routes {
			own := fsm.NormalRoute(host, r)
			if owners[own] != s.Name {
				continue
			}
			unescaped := own.Path
			if unescaped != "/" && strings.HasSuffix(r, "/") {
				unescaped += "/" // what is below it, and not itself
			}
			for _, form := range [...]string{r, unescaped, (&url.URL{Path: unescaped}).EscapedPath()} {
				if form = own.Host + form; !slices.Contains(routes[first:], form) {
					routes = append(routes, form)
				}
			}
		}
	}
	return routes
}

// dialAddr is where node self reaches a container: its bridge address when it is
// on the same machine (no proxy of Docker's between), else the published port.
func dialAddr(v *fsm.State, c fsm.Container, self string) (addr string, direct bool) {
	if c.Node == self && c.LocalAddr != "" {
		return c.LocalAddr, true
	}
	n, ok := v.Node(c.Node)
	if !ok {
		return "", false
	}
	return net.JoinHostPort(n.Addr, strconv.Itoa(c.Port)), false
}

// Unavailable says whether new clients should go to other nodes.
func (t *Views) Unavailable() bool {
	self, _ := t.view().Node(t.Self)
	return t.identity.ClusterID() == "" || t.identity.Excluded.Load() || self.ToldToLeave() || self.Status == fsm.NodeLeft
}

// serve gives each new version of the table to the proxy until ctx ends, and to the one that
// was before it.
func (t *Views) serve(ctx context.Context, p *proxy.Proxy, before *Predecessor, m *localRestarts, c *certificateService, names *inside.Names) error {
	changed, end := t.Subscribe()
	defer end()
	for {
		v := t.view()
		next := routingTable(v, t.Self, m)
		next.Away, next.Names = t.Unavailable(), c.proxyCertificates(v)
		for i, s := range v.Services {
			next.Services[i].Inside = names.Address(s.Inside)
		}
		p.SetTable(next)
		before.SetTable(next)
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}
