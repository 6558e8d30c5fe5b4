package proxy

import (
	"net/netip"
	"strings"
	"sync"
	"time"
	"unicode"
)

// This file counts who sends a service's requests from outside. The counts exist only in memory.

const (
	// countedMinutes covers the last five minutes, and the current one.
	countedMinutes = 6
	// maxAgentLen keeps the end of a crawler's agent, where its name often follows a browser's words.
	maxAgentLen = 256
	// The networks are the smallest that are routed on the Internet.
	ipv4NetworkBits = 24
	ipv6NetworkBits = 48
)

// requestSender is where a request from outside comes from.
type requestSender struct {
	addr  netip.Addr
	agent string // valid as long as the header
	// viaUntrustedProxy means that the request has an X-Forwarded-For, which the access rules ignore.
	viaUntrustedProxy bool
}

func senderOf(peer *peerInfo, h headerLookup) requestSender {
	return requestSender{
		addr: peer.clientAddr(h), agent: h.get("User-Agent"),
		viaUntrustedProxy: !peer.isTrustedProxy() && h.get("X-Forwarded-For") != "",
	}
}

// network returns the zero prefix for an address that a trusted proxy has garbled.
func (s requestSender) network() netip.Prefix {
	bits := ipv6NetworkBits
	if s.addr.Is4() {
		bits = ipv4NetworkBits
	}

	network, _ := s.addr.Prefix(bits)
	return network
}

// clientCounter counts the clients of one service.
type clientCounter struct {
	mu      sync.Mutex
	minutes [countedMinutes]clientMinute
}

type clientMinute struct {
	number           time.Duration // since the proxy has started
	total            ClientLoad
	viaProxy         uint64
	agents, networks topClients
}

// keepClients carries the counts over from the previous table, unless the service is new.
func (s *service) keepClients(previous *service) {
	if previous == nil {
		s.senders = &clientCounter{}
		return
	}
	s.senders = previous.senders
}

// add counts a request or a connection. uptime is the time since the proxy has started.
func (c *clientCounter) add(uptime time.Duration, from requestSender, isRefused bool, spent time.Duration) {
	load := ClientLoad{Requests: 1, Time: spent}
	if isRefused {
		load.Refused = 1
	}

	var buffer [17]byte
	network, _ := from.network().AppendBinary(buffer[:0])
	agent := from.agent[:min(len(from.agent), maxAgentLen)]

	c.mu.Lock()
	defer c.mu.Unlock()

	number := uptime / time.Minute
	minute := &c.minutes[number%countedMinutes]
	if minute.number != number {
		*minute = clientMinute{number: number}
	}

	minute.total.add(load)
	if from.viaUntrustedProxy {
		minute.viaProxy++
	}

	// Time weighs as much as requests do, so that a client with a few expensive requests is kept too.
	weight := 1.0
	if spent > 0 {
		meanTime := float64(minute.total.Time) / float64(minute.total.Requests)
		weight += float64(spent) / meanTime
	}
	minute.agents.add(agent, load, weight)
	minute.networks.add(unsafeString(network), load, weight)
}

// countSender counts an HTTP request that has ended after took, unless it is a call by name.
func (rs *requestState) countSender(took time.Duration) {
	if rs.peer == nil || rs.inside {
		return
	}

	uptime := rs.start.Sub(rs.proxy.clients.start) + took
	rs.service.senders.add(uptime, rs.sender, rs.isRefused, rs.timeInContainers(took))
}

// timeInContainers leaves out the waits for a container and for the client, and the response's body.
func (rs *requestState) timeInContainers(took time.Duration) time.Duration {
	if len(rs.tried) == 0 {
		return 0
	}

	spent := rs.headerTime
	if rs.servedBy == nil {
		spent = took - rs.upload.waited()
	}
	if !rs.waitedUntil.IsZero() {
		spent -= rs.waitedUntil.Sub(rs.start)
	}
	return max(spent, 0)
}

// ClientCounts says who has sent a service's requests in one minute. A connection that the proxy does not read
// counts as a request without an agent.
type ClientCounts struct {
	Total ClientLoad
	// ViaUntrustedProxy counts the requests with an X-Forwarded-For from a peer that is not a trusted proxy.
	ViaUntrustedProxy uint64
	// Agents are cut, and have only printable characters. An unknown agent or network has an empty name.
	Agents, Networks TopClients
}

// Clients returns a service's counts for the current minute and the five before it, if they had requests.
func (p *Proxy) Clients(service string) []ClientCounts {
	s := p.routing.Load().services[service]
	if s == nil {
		return nil
	}
	return s.senders.recent(time.Since(p.clients.start))
}

func (c *clientCounter) recent(uptime time.Duration) (counts []ClientCounts) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for i := range c.minutes {
		minute := &c.minutes[i]
		if minute.total.Requests == 0 || minute.number <= uptime/time.Minute-countedMinutes {
			continue
		}

		counts = append(counts, ClientCounts{
			Total: minute.total, ViaUntrustedProxy: minute.viaProxy,
			Agents: minute.agents.export(printableAgent), Networks: minute.networks.export(formatNetwork),
		})
	}
	return counts
}

// printableAgent replaces whatever could control a terminal, or change the direction of a page's text.
func printableAgent(agent []byte) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return unicode.ReplacementChar
	}, string(agent))
}

func formatNetwork(binary []byte) string {
	var network netip.Prefix
	if network.UnmarshalBinary(binary) != nil || !network.IsValid() {
		return ""
	}
	return network.String()
}
