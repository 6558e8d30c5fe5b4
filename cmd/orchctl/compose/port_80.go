package compose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// assignRoot gives the route / to the service that asks for port 80, or that already has it.
// Release 1.0.0 gave it to a file's only site unasked, and that site's visitors depend on it.
func (a portAssigner) assignRoot() {
	var candidates []*serviceNetwork
	for _, n := range a.network {
		routes, _ := n.extension["routes"].([]any)
		switch {
		case n.protocol == appspec.TCP || n.extension["private"] == true || n.declinesRoutes():
		case n.routed():
			if !n.declares("hosts") && (len(routes) == 0 || slices.Contains(routes, "/")) {
				a.claim(httpPort, n, n.at("x-orch", "routes"))
			}
		case n.declares("private"):
			n.root = a.claim(httpPort, n, n.at("x-orch", "private"))
		case n.main == nil || n.main.loopback:
		case slices.ContainsFunc(n.mappings, func(m *portMapping) bool { return m.asksFor(httpPort) }):
			n.root = a.claim(httpPort, n, n.main.at)
		default:
			candidates = append(candidates, n)
		}
	}

	claim, asked := a.claims[httpPort]
	holder := slices.IndexFunc(candidates, func(n *serviceNetwork) bool { return servesRoot(n.running) })
	switch {
	case asked && holder >= 0 && !servesRoot(claim.service.running):
		a.addError(fmt.Sprintf("port 80 belongs to the running service %s: to free it, set x-orch: {routes: []} on %[1]s, which keeps its other ports",
			candidates[holder].Name), claim.at...)
	case asked:
	case holder >= 0:
		a.keepRoot(candidates[holder])
	case len(candidates) == 1:
		a.explainClosedRoot(candidates[0])
	}
}

// keepRoot leaves port 80 to its service, with a note if the user is likely to want it closed.
func (a portAssigner) keepRoot(n *serviceNetwork) {
	n.root = true
	portChanged := !n.earlier && n.main.fixed() && !n.runsOn(n.main.first)
	if portChanged || n.isAdminTool() {
		a.addNote("the service also keeps port 80, which the file does not ask for; to close it, set x-orch: {routes: []}", n.main.at...)
		return
	}
	a.explain(fmt.Sprintf(`the service keeps port 80 only while it exists; to ask for it, add "80:%d" to ports`, n.port),
		n.main.at...)
}

// explainClosedRoot tells the user of a new site what to write for port 80.
func (a portAssigner) explainClosedRoot(n *serviceNetwork) {
	isDeployed := !a.input.Preview && !a.input.ForRun
	isNewSite := n.running.Name == "" && !n.isAdminTool() && !statefulImages.has(n.Image)
	if !isDeployed || !isNewSite {
		return
	}

	advice := fmt.Sprintf(`to serve it there, add "80:%d" to ports`, n.port)
	isFreedByFile := slices.ContainsFunc(a.network, func(o *serviceNetwork) bool { return servesRoot(o.running) })
	if owner := a.cluster.RootOwner; owner != "" && !isFreedByFile {
		advice = fmt.Sprintf("the service %s has it; to share it, set x-orch: {hosts: [NAME]}", owner)
	}
	a.explain("not served on port 80: "+advice, n.main.at...)
}

func servesRoot(s appspec.Spec) bool {
	return s.Public() && len(s.Hosts) == 0 && slices.Contains(s.Routes, "/")
}

// looksLikeWeb reports whether a port probably serves a site, even if it is proxied as plain TCP.
func (n *serviceNetwork) looksLikeWeb(m *portMapping) bool {
	ownURL := slices.ContainsFunc(n.references.addressesOf(append(n.hostNames(), "localhost", "127.0.0.1")...), func(a address) bool {
		return strings.HasPrefix(a.scheme, "http") && a.port != 0 && (a.port == m.target || a.port == m.first)
	})
	return !statefulImages.has(n.Image) && (ownURL || slices.Contains(slices.Concat(usualHTTPPorts, tlsPorts, applicationPorts), m.target))
}

// webDebuggerRE matches the settings that turn on Werkzeug's debugger, which runs a visitor's code.
var webDebuggerRE = lazyregexp.New(`(?i)\bflask_debug=(1|true|on|yes)\b|\bflask_env=development\b|\bflask\b.* --debug(ger)?\b|` +
	`\brunserver_plus\b|\bwerkzeug_debug_pin=`)

// isAdminTool reports whether a service is for the operator or the developer, and not for visitors.
func (n *serviceNetwork) isAdminTool() bool {
	named := func(name string) bool { return adminImages.has(name) || adminNameRE.MatchString(imageBaseName(name)) }
	settings := slices.Concat(n.Entrypoint, n.Command)
	for name, value := range n.Environment {
		if value != nil {
			settings = append(settings, name+"="+*value)
		}
	}
	return named(n.Image) || named(strings.ToLower(strings.ReplaceAll(n.Name, "_", "-"))) || webDebuggerRE.MatchString(strings.Join(settings, " ")) ||
		slices.ContainsFunc(n.Volumes, func(v types.ServiceVolumeConfig) bool { return strings.HasSuffix(v.Source, "/docker.sock") })
}

// isTCPByGuess reports whether the main port is TCP although the file neither declares that nor has TLS settings.
func (n *serviceNetwork) isTCPByGuess() bool {
	return n.protocol == appspec.TCP && !n.declares("protocol") && !n.hasTLSSettings()
}

// notePlainTCP tells the user of a published main port that may be HTTP, but is not proxied as such.
func (cr *converter) notePlainTCP(n *serviceNetwork) {
	m := n.main
	isPublic := m != nil && m.public != 0 && !m.loopback
	if !isPublic || !n.isTCPByGuess() {
		return
	}
	knownPort := tcpPorts[n.port] || slices.Contains(grpcPorts, n.port) || appspec.IsDebugPort(n.port)
	knownProtocol := knownPort || statefulImages.has(n.Image) || slices.Contains(tcpImages, imageBaseName(n.Image))
	if !knownProtocol && (n.running.Name == "" || n.looksLikeWeb(m)) {
		cr.addNote("proxied as plain TCP, so the program gets no X-Forwarded-For, and a failed request is not retried; "+
			"if it serves HTTP, set x-orch: {protocol: http}", m.at...)
	}
}
