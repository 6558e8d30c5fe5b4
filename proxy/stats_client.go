package proxy

import (
	"hash/maphash"
	"net/netip"
	"strings"
	"sync"
	"time"
	"unicode"

	"orch/proxy/http1"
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

func senderOf(peer *peerInfo, h *http1.Header) requestSender {
	return requestSender{
		addr: peer.clientAddr(h), agent: h.Get("User-Agent"),
		viaUntrustedProxy: !peer.isTrustedProxy() && h.Get("X-Forwarded-For") != "",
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
	return max(spent-rs.rowWait, 0)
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

// maxTopClients is how many clients a topClients keeps. One with over 1/64 of all weight is always among them.
const maxTopClients = 64

var clientSeed = maphash.MakeSeed()

// ClientLoad is what a client has sent to a service.
type ClientLoad struct {
	Requests uint64
	Refused  uint64        // of Requests, by an access rule
	Time     time.Duration // that they have spent in containers, until the response header
}

func (l *ClientLoad) add(other ClientLoad) {
	l.Requests += other.Requests
	l.Refused += other.Refused
	l.Time += other.Time
}

// topClients finds the heaviest of any number of clients in fixed memory, with the Space-Saving algorithm of
// Metwally, Agrawal and El Abbadi: a new client replaces the lightest one, and inherits its weight. It does not inherit
// the load, so no client is blamed for another's requests.
type topClients struct {
	entries    []topClient
	hasEvicted bool
}

type topClient struct {
	hash   uint64
	weight float64
	load   ClientLoad
	name   []byte // reused by the client that replaces it
}

func (t *topClients) add(name string, load ClientLoad, weight float64) {
	entry := t.entryFor(name)
	entry.weight += weight
	entry.load.add(load)
}

func (t *topClients) entryFor(name string) *topClient {
	hash := maphash.String(clientSeed, name)

	lightest := 0
	for i := range t.entries {
		if t.entries[i].hash == hash {
			return &t.entries[i]
		}
		if t.entries[i].weight < t.entries[lightest].weight {
			lightest = i
		}
	}

	if len(t.entries) < maxTopClients {
		t.entries = append(t.entries, topClient{hash: hash, name: []byte(name)})
		return &t.entries[len(t.entries)-1]
	}

	t.hasEvicted = true
	entry := &t.entries[lightest]
	*entry = topClient{hash: hash, weight: entry.weight, name: append(entry.name[:0], name...)}
	return entry
}

// TopClients has the clients with the most requests or the most time.
type TopClients struct {
	Loads map[string]ClientLoad
	// Estimated means that there were too many clients. Some are then missing, and each load is a lower bound.
	Estimated bool
}

// export returns a copy, under the names that format makes of the stored ones.
func (t *topClients) export(format func([]byte) string) TopClients {
	top := TopClients{Loads: map[string]ClientLoad{}, Estimated: t.hasEvicted}
	for _, entry := range t.entries {
		name := format(entry.name)
		load := top.Loads[name]
		load.add(entry.load)
		top.Loads[name] = load
	}
	return top
}
