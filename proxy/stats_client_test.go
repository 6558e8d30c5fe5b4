package proxy

import (
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"time"
	"unicode"
	"unicode/utf8"

	"pgregory.net/rapid"

	"orch/scripts/testkit/testutil"
)

// sumClients adds up minutes, because a test can run across the end of one.
func sumClients(minutes []ClientCounts) (sum ClientCounts) {
	merge := func(sum *TopClients, top TopClients) {
		if sum.Loads == nil {
			sum.Loads = map[string]ClientLoad{}
		}
		for name, load := range top.Loads {
			load.add(sum.Loads[name])
			sum.Loads[name] = load
		}
		sum.Estimated = sum.Estimated || top.Estimated
	}

	for _, minute := range minutes {
		sum.Total.add(minute.Total)
		sum.ViaUntrustedProxy += minute.ViaUntrustedProxy
		merge(&sum.Agents, minute.Agents)
		merge(&sum.Networks, minute.Networks)
	}
	return sum
}

// awaitClients waits, because a request is counted after its response has been written.
func (c *optionClient) awaitClients(t *testing.T, requests uint64) (counts ClientCounts) {
	t.Helper()
	testutil.WaitFor(t, "the requests are counted", func() bool {
		counts = sumClients(c.proxy.Clients("acts"))
		return counts.Total.Requests == requests
	})
	return counts
}

func expectRequests(t *testing.T, top TopClients, want map[string]uint64) {
	t.Helper()
	got := map[string]uint64{}
	for name, load := range top.Loads {
		got[name] = load.Requests
	}
	if fmt.Sprint(got) != fmt.Sprint(want) || top.Estimated {
		t.Errorf("requests = %v (estimated: %t), want exactly %v", got, top.Estimated, want)
	}
}

// numberedSender returns a client with an agent and a network of its own.
func numberedSender(number int) requestSender {
	addr := netip.AddrFrom4([4]byte{byte(1 + number>>16), byte(number >> 8), byte(number), 1})
	return requestSender{addr: addr, agent: fmt.Sprintf("%d %0300d", number, 0)}
}

func TestClientsAreCountedByAgentAndNetwork(t *testing.T) {
	forEachProtocolPair(t, func(t *testing.T, pp protocolPair) {
		row := pp.startRow(t, 1, func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) })
		c := pp.start(t, behindLoopback, untimedTable(row))

		c.get(t, "/", "User-Agent", crawlerAgent, "X-Forwarded-For", "203.0.113.7")
		c.get(t, "/", "User-Agent", crawlerAgent, "X-Forwarded-For", "203.0.113.200")
		c.get(t, "/", "User-Agent", "", "X-Forwarded-For", "2001:db8:1:2::3")
		upload := io.MultiReader(strings.NewReader(strings.Repeat("x", 4<<20))) // streamed, after its header
		c.send(t, "POST", "/", upload, "User-Agent", browserAgent, "X-Forwarded-For", "192.0.2.1")

		// A new table keeps the counts.
		denying := untimedTable(row)
		denying.Services[0].DenyAgents = []string{"ExampleBot"}
		c.proxy.SetTable(denying)
		c.get(t, "/", "User-Agent", crawlerAgent, "X-Forwarded-For", "203.0.113.8")

		counts := c.awaitClients(t, 5)
		expectRequests(t, counts.Agents, map[string]uint64{crawlerAgent: 3, browserAgent: 1, "": 1})
		expectRequests(t, counts.Networks, map[string]uint64{"203.0.113.0/24": 3, "192.0.2.0/24": 1, "2001:db8:1::/48": 1})
		if crawler := counts.Agents.Loads[crawlerAgent]; crawler.Refused != 1 || crawler.Time == 0 {
			t.Errorf("the crawler's load = %+v, want 1 refusal and some time", crawler)
		}
		if counts.ViaUntrustedProxy != 0 {
			t.Errorf("%d requests came through an untrusted proxy, want none", counts.ViaUntrustedProxy)
		}
	})
}

func TestClientTimeLeavesOutTheWaitInTheNode(t *testing.T) {
	withSite(t, 1, func(t *testing.T, s *virtualSite) {
		s.service.MaxInFlight = 1
		s.addBuild(1, 1, asynchronous, everyPageTakes(time.Second))

		s.burst(3, "/").served()

		if total := sumClients(s.nodes[0].Clients("web")).Total; total != (ClientLoad{Requests: 3, Time: 3 * time.Second}) {
			t.Errorf("total = %+v, want 3 requests with 3s", total)
		}
	})
}

func TestClientCannotChooseItsNetwork(t *testing.T) {
	c := protocolPair{}.start(t, Config{}, untimedTable(startBackend(t, 1, nil)))

	c.get(t, "/", "X-Forwarded-For", "203.0.113.7")

	counts := c.awaitClients(t, 1)
	expectRequests(t, counts.Networks, map[string]uint64{"127.0.0.0/24": 1})
	if counts.ViaUntrustedProxy != 1 {
		t.Errorf("%d requests came through an untrusted proxy, want 1", counts.ViaUntrustedProxy)
	}
}

func TestClientCountsLastForFiveMinutes(t *testing.T) {
	var c clientCounter
	for minute := range 10 {
		c.add(time.Duration(minute)*time.Minute+59*time.Second, requestSender{agent: fmt.Sprint(minute)}, false, 0)
	}

	for uptime, want := range map[time.Duration]uint64{
		10 * time.Minute: 5, 15*time.Minute - time.Second: 1, 15 * time.Minute: 0,
	} {
		if got := sumClients(c.recent(uptime)).Total.Requests; got != want {
			t.Errorf("at %v: %d requests, want %d", uptime, got, want)
		}
	}
}

func TestMillionClientsNeedFixedMemory(t *testing.T) {
	testutil.WithoutRace(t) // it is ten times slower
	const clients = 1_000_000
	crawler := requestSender{addr: netip.MustParseAddr("203.0.113.7"), agent: crawlerAgent}
	expensive := requestSender{addr: netip.MustParseAddr("192.0.2.1"), agent: "exporter"}

	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)

	c := &clientCounter{}
	const step = countedMinutes * time.Minute / clients
	for i := range clients {
		uptime := time.Duration(i) * step
		c.add(uptime, numberedSender(i), false, time.Millisecond)
		if i%20 == 0 {
			c.add(uptime, crawler, false, time.Millisecond)
		}
		if i%1000 == 0 {
			c.add(uptime, expensive, false, 200*time.Millisecond)
		}
	}

	runtime.GC()
	runtime.ReadMemStats(&after)
	if grown := int64(after.HeapAlloc) - int64(before.HeapAlloc); grown > 1<<20 {
		t.Errorf("the heap has grown by %d bytes, want under 1 MiB", grown)
	}

	counts := sumClients(c.recent((clients - 1) * step))
	if !counts.Agents.Estimated || !counts.Networks.Estimated {
		t.Error("the counts are not marked as estimates")
	}
	if got := counts.Agents.Loads[crawlerAgent].Requests; got < clients/20*99/100 {
		t.Errorf("the crawler has %d requests, want nearly %d", got, clients/20)
	}
	if got := counts.Networks.Loads["192.0.2.0/24"].Time; got < 190*time.Second {
		t.Errorf("the client with few requests has %v, want nearly 200s", got)
	}
}

func TestNoClientIsBlamedForAnotherAndNoHeavyOneIsMissing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		anyClient := rapid.OneOf(rapid.IntRange(0, 3), rapid.IntRange(0, 100_000))
		clients := rapid.SliceOfN(anyClient, 200, 1000).Draw(t, "clients")

		var top topClients
		sent := map[string]uint64{}
		for _, client := range clients {
			top.add(fmt.Sprint(client), ClientLoad{Requests: 1}, 1)
			sent[fmt.Sprint(client)]++
		}

		counted := top.export(printableAgent)
		maxError := uint64(len(clients) / maxTopClients)
		if !counted.Estimated {
			maxError = 0
		}
		for name, want := range sent {
			if got := counted.Loads[name].Requests; got > want || want-got > maxError {
				t.Fatalf("client %s has %d requests, want %d or up to %d fewer", name, got, want, maxError)
			}
		}
	})
}

func TestAgentsAreCutAndPrintable(t *testing.T) {
	var c clientCounter
	for _, agent := range []string{
		"\x1b[2J\x1b]0;title\a", "a\tb\r\nc", "\u009b31m", "\u202egnp.exe", "\xff\xfe", strings.Repeat("é", 5000),
		"x" + strings.Repeat("é", 5000),
	} {
		c.add(0, requestSender{agent: agent}, false, 0)
	}

	agents := sumClients(c.recent(0)).Agents.Loads
	if len(agents) != 7 {
		t.Errorf("agents = %v, want 7", agents)
	}

	isUnprintable := func(r rune) bool { return !unicode.IsPrint(r) }
	for agent := range agents {
		isLong := utf8.RuneCountInString(agent) > maxAgentLen
		if isLong || !utf8.ValidString(agent) || strings.ContainsFunc(agent, isUnprintable) {
			t.Errorf("agent = %q, want at most %d printable characters", agent, maxAgentLen)
		}
	}
}

func TestCountingNewClientsAndDenyingAllocateNothing(t *testing.T) {
	testutil.WithoutRace(t) // the race detector allocates
	var senders []requestSender
	for i := range 1000 {
		senders = append(senders, numberedSender(1000+i))
	}

	var c clientCounter
	s := &service{deniedAgents: newAgentParts([]string{"ExampleBot"})}
	countAll := func() {
		for _, from := range senders {
			c.add(0, from, s.refusalOf(from.addr, from.agent) != nil, time.Millisecond)
		}
	}

	countAll()
	if n := allocsPerRun(100, countAll) / float64(len(senders)); n > 0.01 {
		t.Errorf("%v allocations per client, want none", n)
	}
}

func BenchmarkCountClient(b *testing.B) {
	for _, count := range []int{1, 10_000} {
		b.Run(fmt.Sprint(count, "-clients"), func(b *testing.B) {
			var senders []requestSender
			for i := range count {
				senders = append(senders, numberedSender(i))
			}

			var c clientCounter
			for i := 0; b.Loop(); i++ {
				c.add(0, senders[i%count], false, time.Millisecond)
			}
		})
	}
}
