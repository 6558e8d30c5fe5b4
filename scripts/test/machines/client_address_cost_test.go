package machines_test

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"testing"
	"time"

	"orch/scripts/testkit/testutil"
)

// TestClientAddressCost is a benchmark. It alternates between a published TCP port that keeps the client's address
// and one with client_address: false, on the container's node and on another, and prints the medians.
func TestClientAddressCost(t *testing.T) {
	deb := os.Getenv("BENCH_CLIENT_ADDRESS")
	if deb == "" {
		testutil.NotApplicable(t, "run make bench-client-address")
	}
	s := newPeerLab(t, deb)
	direct := s.ownerOf("peer-direct")

	for _, path := range []struct{ name, directHost, keptHost string }{
		{"own node", direct.IP, s.owner.IP},
		{"other node", direct.Others()[0].IP, s.owner.Others()[0].IP},
	} {
		for _, load := range []struct {
			name    string
			measure func(host, port string) time.Duration
		}{
			{"new connection", s.timeNewConnection}, {"round trip", s.timeRoundTrip}, {"100 MiB", s.timeDownload},
		} {
			const rounds = 15
			var without, with []time.Duration
			for range rounds {
				without = append(without, load.measure(path.directHost, directPort))
				with = append(with, load.measure(path.keptHost, keptPorts[0]))
			}

			slices.Sort(without)
			slices.Sort(with)
			fmt.Printf("%-10s  %-14s  client_address: false %12v   default %12v   ratio %.2f\n", path.name, load.name,
				without[rounds/2], with[rounds/2], float64(with[rounds/2])/float64(without[rounds/2]))
		}
	}
}

func (s *peerLab) timeEach(count int, exchange func() string) time.Duration {
	start := time.Now()
	for range count {
		_, err := netip.ParseAddr(exchange())
		s.must(err)
	}
	return time.Since(start) / time.Duration(count)
}

func (s *peerLab) timeNewConnection(host, port string) time.Duration {
	return s.timeEach(200, func() string {
		conn := s.dial(host, port)
		defer conn.Close()
		return conn.ask("who")
	})
}

func (s *peerLab) timeRoundTrip(host, port string) time.Duration {
	conn := s.dial(host, port)
	defer conn.Close()
	conn.ask("who")
	return s.timeEach(1000, func() string { return conn.ask("who") })
}

func (s *peerLab) timeDownload(host, port string) time.Duration {
	const size = 100 << 20
	conn := s.dial(host, port)
	defer conn.Close()
	conn.ask("who")

	buffer := make([]byte, 1<<20)
	start := time.Now()
	fmt.Fprintln(conn, "send", size)
	for range size / len(buffer) {
		_, err := io.ReadFull(conn, buffer)
		s.must(err)
	}
	return time.Since(start)
}
