package compose

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

const (
	httpPort      = 80
	httpsPort     = 443
	maxPortNumber = 65535
	// firstContainerPort starts the range of host ports that containers get.
	firstContainerPort = 8000
	// maxMappings is the number of ports that a spec may publish.
	maxMappings = 128
)

// portMapping is one TCP port under a service's ports.
type portMapping struct {
	target int
	// first and last are the host ports that the file allows. Both are 0 if it allows any.
	first, last int
	loopback    bool
	// oneAddress is set if the file names an address of one machine.
	oneAddress bool
	at         []string

	public int // the port that it gets on the nodes; 0 if none
}

func (m *portMapping) fixed() bool { return m.first != 0 && m.first == m.last }

// allows reports whether the file lets the entry have a host port.
func (m *portMapping) allows(port int) bool {
	return m.first == 0 || (m.first <= port && port <= m.last)
}

func (m *portMapping) asksFor(port int) bool { return m.fixed() && m.first == port && !m.loopback }

// suggestsTLS reports whether either side of the entry is a conventional port of HTTPS.
func (m *portMapping) suggestsTLS() bool {
	publishesTLSPort := m.fixed() && slices.Contains(tlsPorts, m.first)
	return slices.Contains(tlsPorts, m.target) || (publishesTLSPort && m.target != httpPort)
}

// isChanceHTTPPort reports whether the entry is "80", which leaves the host port to the engine.
func (m *portMapping) isChanceHTTPPort() bool {
	return m.target == httpPort && m.first == 0 && !m.loopback
}

// readMappings reads the ports of a service and reports those that the nodes cannot publish.
func (cr *converter) readMappings(n *serviceNetwork) {
	reported := map[string]bool{} // a range is reported once
	for i, entry := range cr.portEntries(n.ServiceConfig) {
		at := n.at("ports", strconv.Itoa(entry))
		if isHTTP3(n.Ports[i], n.Ports) {
			cr.addNote("UDP is not published, so clients use HTTP/2 or HTTP/1.1 over TCP instead of HTTP/3", at...)
			continue
		}

		m, problem := parseMapping(n.Ports[i])
		if problem != "" && !reported[dottedPath(at)] {
			reported[dottedPath(at)] = true
			cr.refuseIfNew(n, problem, at...)
		}

		if m == nil {
			continue
		}

		m.at = at
		switch same := slices.IndexFunc(n.mappings, func(o *portMapping) bool { return o.first == m.first && o.last == m.last && o.target == m.target }); {
		case same >= 0: // for example on both 0.0.0.0 and ::
			n.mappings[same].loopback = n.mappings[same].loopback && m.loopback
		case len(n.mappings) == maxMappings:
			cr.refuseIfNew(n, fmt.Sprintf("a service can publish at most %d ports: use a smaller range", maxMappings), at...)
			return
		default:
			n.mappings = append(n.mappings, m)
		}
	}

	if !n.earlier && !n.routed() && len(n.mappings) > 0 && cr.networksOf(n).AllInternal() {
		cr.addNote("not published, as with Compose, because all networks of the service are internal", n.at("ports")...)
		n.mappings = nil
	}
}

// isHTTP3 reports whether p is UDP on port 443 of the host or the container, and the service publishes the same ports
// for TCP. Clients fall back to those.
func isHTTP3(p types.ServicePortConfig, all []types.ServicePortConfig) bool {
	isHTTPSPort := p.Target == httpsPort || p.Published == strconv.Itoa(httpsPort)
	if !strings.EqualFold(p.Protocol, "udp") || !isHTTPSPort {
		return false
	}

	return slices.ContainsFunc(all, func(other types.ServicePortConfig) bool {
		isTCP := strings.EqualFold(cmp.Or(other.Protocol, "tcp"), "tcp")
		return isTCP && other.Published == p.Published && other.Target == p.Target
	})
}

// parseMapping returns a mapping, a problem, or both if earlier releases ignored the problem.
func parseMapping(p types.ServicePortConfig) (m *portMapping, problem string) {
	if protocol := strings.ToUpper(p.Protocol); protocol != "" && protocol != "TCP" {
		return nil, "the nodes publish only TCP, not " + protocol + ": remove this entry if the service works without it, or run the service outside the cluster"
	}

	m = &portMapping{target: int(p.Target)}
	first, last, _ := strings.Cut(cmp.Or(p.Published, "0"), "-")
	var firstErr, lastErr error
	m.first, firstErr = strconv.Atoi(first)
	m.last, lastErr = strconv.Atoi(cmp.Or(last, first))

	validRange := firstErr == nil && lastErr == nil && m.first <= m.last && m.last <= maxPortNumber
	validTarget := 1 <= m.target && m.target <= maxPortNumber
	if !validRange || !validTarget {
		return nil, fmt.Sprintf("expected ports from 1 to %d, got %s:%d", maxPortNumber, cmp.Or(p.Published, "0"), p.Target)
	}

	ip, err := netip.ParseAddr(strings.Trim(cmp.Or(p.HostIP, "0.0.0.0"), "[]"))
	switch {
	case err == nil && ip.IsLoopback():
		m.loopback = true
	case err != nil || !ip.IsUnspecified():
		m.oneAddress = true
		return m, fmt.Sprintf("a port is published on every node, and cannot be limited to the address %s: "+
			"remove the address and restrict access with a firewall, or use 127.0.0.1", p.HostIP)
	}

	return m, ""
}

// portEntries returns, for each port of a service, the index of its entry in the file. The parser
// expands a range into one port each.
func (cr *converter) portEntries(s types.ServiceConfig) []int {
	line := func(keys ...string) int {
		return cr.lines.lineOf(append([]string{"services", s.Name, "ports"}, keys...)...)
	}
	expanded := line(strconv.Itoa(len(s.Ports)-1)) == line()
	entries := make([]int, len(s.Ports))
	for i := 1; i < len(s.Ports); i++ {
		p, previous := s.Ports[i], s.Ports[i-1]
		number, _ := strconv.Atoi(previous.Published)
		sameBinding := p.Protocol == previous.Protocol && p.HostIP == previous.HostIP
		hostPortFollows := p.Published == previous.Published || p.Published == strconv.Itoa(number+1)
		continuesRange := p.Target == previous.Target+1 && sameBinding && hostPortFollows
		entries[i] = entries[i-1]
		if !expanded || !continuesRange {
			entries[i]++
		}
	}
	return entries
}
