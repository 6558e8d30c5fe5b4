package compose

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// chooseMainPort sets the container port and protocol of a service. Settings in x-orch take
// precedence.
func (cr *converter) chooseMainPort(n *serviceNetwork) {
	n.port, _ = strconv.Atoi(fmt.Sprint(n.extension["container_port"]))
	n.main = n.mainMapping()
	if n.main != nil {
		n.port = cmp.Or(n.port, n.main.target)
	}
	if n.earlier {
		cr.chooseEarlierProtocol(n)
	} else {
		n.keepRunningPort()
		n.chooseProtocol()
	}
	if protocol, given := n.extension["protocol"].(string); given {
		n.protocol = cmp.Or(strings.ToLower(protocol), appspec.HTTP)
	}
}

// mainMapping returns the entry of ports that leads to the main port: the one published as 80, the
// one that leads to 80, or else the first that is not for TLS or a debugger.
func (n *serviceNetwork) mainMapping() *portMapping {
	notTLS := func(m *portMapping) bool { return m.target != httpsPort }
	ordinary := func(m *portMapping) bool { return !m.suggestsTLS() && !appspec.IsDebugPort(m.target) }
	preferences := []func(*portMapping) bool{
		func(m *portMapping) bool { return m.target == n.port && !m.loopback },
		func(m *portMapping) bool { return m.target == n.port },
		func(m *portMapping) bool { return m.asksFor(httpPort) },
		func(m *portMapping) bool { return m.isChanceHTTPPort() },
		func(m *portMapping) bool { return m.target == httpPort && !m.loopback },
		func(m *portMapping) bool { return ordinary(m) && !m.loopback },
		ordinary,
		notTLS,
		func(*portMapping) bool { return true },
	}

	if n.earlier {
		isPlainHTTP := func(m *portMapping) bool { return (notTLS(m) && m.asksFor(httpPort)) || m.isChanceHTTPPort() }
		preferences = []func(*portMapping) bool{isPlainHTTP, notTLS}
	}

	for _, prefers := range preferences {
		if i := slices.IndexFunc(n.mappings, prefers); i >= 0 {
			return n.mappings[i]
		}
	}

	if n.earlier && len(n.mappings) == 1 { // only 443, which earlier releases refused
		return n.mappings[0]
	}

	return nil
}

func (n *serviceNetwork) chooseProtocol() {
	if n.port == 0 {
		n.port = n.inferPort()
	}
	health, _ := n.extension["health"].(map[string]any)
	isPublishedAs80 := n.main != nil && n.main.asksFor(httpPort)
	isPublicWithoutPort := n.extension["private"] == false && n.port == 0
	switch {
	case n.routed() || isPublishedAs80:
		n.protocol = appspec.HTTP
	case n.port == appspec.GRPCPort && health != nil:
		n.protocol = appspec.HTTP2
	case health["path"] != nil || n.declares("headers", "redirect", "page") || isPublicWithoutPort:
		n.protocol = appspec.HTTP
	default: // also without a known port, so that no port passes through the HTTP proxy
		n.protocol = n.inferProtocol()
	}
}

// inferPort finds the port of a service that publishes none: from its image, from expose, or from
// the address that other services use for it.
func (n *serviceNetwork) inferPort() int {
	if port := wellKnownPort(n.Image); n.runsWellKnownServer(port) {
		return port
	}
	for _, text := range n.Expose {
		if port, _ := strconv.Atoi(strings.TrimSuffix(text, "/tcp")); port != 0 {
			return port
		}
	}
	for _, a := range n.incoming {
		if a.port != 0 && !strings.HasSuffix(a.scheme, "udp") && !slices.Contains(udpPorts, a.port) {
			return a.port
		}
	}
	return wellKnownPort(n.Image)
}

// surelyListens reports whether a TCP health check of the main port is safe. A container that fails
// it is replaced, which Compose never does.
func (n *serviceNetwork) surelyListens() bool {
	switch {
	case n.port == 0:
		return false
	case n.earlier || n.routed() || n.declares("container_port", "public_port"):
		return true
	case n.isIdle() || appspec.IsDebugPort(n.port):
		return false
	case n.main != nil && n.main.fixed() && (n.protocol == appspec.HTTP || n.publishesOnlyMainPort()):
		return true // a worker may inherit entries without a host port from an anchor
	}
	isSiteWithImageCommand := n.root && len(n.Command)+len(n.Entrypoint) == 0
	return isSiteWithImageCommand || n.runsWellKnownServer(n.port) ||
		slices.ContainsFunc(n.incoming, func(a address) bool { return a.port == n.port })
}

// publishesOnlyMainPort is false for a program with several ports, some of which may be for features
// that are turned off.
func (n *serviceNetwork) publishesOnlyMainPort() bool {
	return !slices.ContainsFunc(n.mappings, func(m *portMapping) bool { return m.target != n.port })
}

// idleCommandRE matches the end of a command that only keeps its container running.
var idleCommandRE = lazyregexp.New(`(\bsleep (infinity|inf|\d+[mhd]?)(; *done)?|\btail -[fF] /dev/null|^(/usr)?(/bin/)?(ba|z)?sh)[\s;]*$`)

// isIdle reports whether a container waits for a user to start its program by hand.
func (n *serviceNetwork) isIdle() bool {
	return idleCommandRE.MatchString(strings.Join(slices.Concat(n.Entrypoint, n.Command), " "))
}

// meantHTTPEarlier reports whether the rules from before appspec.ComposeLevel take an entry for a web site.
func (m *portMapping) meantHTTPEarlier() bool {
	asksForWebPort := m.asksFor(httpPort) || m.asksFor(httpsPort)
	return m.isChanceHTTPPort() || (asksForWebPort && m.target != httpsPort)
}

// chooseEarlierProtocol follows the rules from before appspec.ComposeLevel. Another result would
// replace the containers of a running service.
func (cr *converter) chooseEarlierProtocol(n *serviceNetwork) {
	if n.port == 0 {
		n.port, n.protocol = cr.inferEarlierPort(n)
	}
	switch {
	case n.routed() || (n.main != nil && n.main.meantHTTPEarlier()):
		n.protocol = appspec.HTTP
	case n.protocol == "" && n.port != 0:
		n.protocol = guessProtocol(n.port)
	case n.protocol == "":
		n.protocol = appspec.HTTP
	}
}

func (cr *converter) inferEarlierPort(n *serviceNetwork) (port int, protocol string) {
	for _, text := range n.Expose {
		number, _, _ := strings.Cut(text, "/")
		if port, _ = strconv.Atoi(number); port != 0 {
			return port, ""
		}
	}

	re := regexp.MustCompile(`(?:([A-Za-z][A-Za-z0-9+.-]*)://(?:[^/\s@"']*@)?|[^\w.-]|^)` + regexp.QuoteMeta(n.Name) + `:(\d{2,5})\b`)
	for _, other := range cr.project.ServiceNames() {
		if other == n.Name {
			continue
		}

		for _, text := range cr.referenceTexts(cr.project.Services[other]) {
			m := re.FindStringSubmatch(text)
			if m == nil {
				continue
			}

			port, _ = strconv.Atoi(m[2])
			switch {
			case m[1] == "":
				return port, ""
			case slices.Contains(plainHTTPSchemes, m[1]):
				return port, appspec.HTTP
			}
			return port, appspec.TCP
		}
	}

	return wellKnownPort(n.Image), ""
}
