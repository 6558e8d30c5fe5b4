// Command proxy compares orch's proxy with HAProxy, nginx and Caddy, if they are
// installed. All of them get the same backends and workloads, in interleaved
// rounds, so that other load on the machine affects them equally. It prints medians and their
// ratios to HAProxy, and sets no target for them.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

// options holds the command-line flags.
type options struct {
	role, addr string
	tlsAddr    string
	cert       string
	profile    string

	rounds   int
	duration time.Duration
	loads    string
	peers    string
	procs    string
	against  string
	base     string
	exact    bool
	threads  int
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, os.Interrupt)
	defer stop()
	if err := run(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "bench-proxy:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string, out io.Writer) error {
	var o options
	f := flag.NewFlagSet("bench-proxy", flag.ContinueOnError)
	f.StringVar(&o.role, "role", "", "internal: role of a child process")
	f.StringVar(&o.addr, "addr", "", "internal: listen address of a child process")
	f.StringVar(&o.tlsAddr, "tls-addr", "", "internal: TLS listen address of a child process")
	f.StringVar(&o.cert, "cert", "", "internal: certificate and key file of a child process")
	f.StringVar(&o.profile, "profile", "", "directory for a CPU profile of each of orch's proxies (PEER.pprof), covering the whole run")
	f.IntVar(&o.rounds, "rounds", 3, "number of times each proxy runs each workload, 1 to 100")
	f.DurationVar(&o.duration, "span", 2*time.Second, "duration of each workload, 200ms to 1m")
	f.StringVar(&o.loads, "loads", "all", "comma-separated workloads: "+strings.Join(workloadNames(), ","))
	f.StringVar(&o.peers, "peers", "all", "comma-separated proxies: "+strings.Join(peerNames(), ","))
	f.StringVar(&o.procs, "procs", "0", "GOMAXPROCS of orch's proxy, or a comma-separated list to compare; 0 means one per core, as in orchd")
	f.StringVar(&o.against, "against", "", "path of another build of this benchmark, whose proxy is measured as \"before\"")
	f.StringVar(&o.base, "base", "haproxy", "proxy that the ratios refer to, such as before or caddy")
	f.BoolVar(&o.exact, "exact", false, "measure leased and exact turns on three real nodes instead")
	f.IntVar(&o.threads, "threads", 2, "number of HAProxy and nginx threads")
	if err := f.Parse(args); err != nil {
		return err
	}
	switch o.role {
	case "backend":
		return runBackend(ctx, strings.Split(o.addr, ","))
	case "proxy":
		return runProxy(ctx, o)
	case "parked":
		return holdIdleConns(ctx, o.addr)
	case "slow":
		return holdSlowConns(ctx, o.addr)
	case "":
	default:
		return fmt.Errorf("-role %q: this flag is for internal use", o.role)
	}
	switch {
	case o.rounds < 1 || o.rounds > 100:
		return fmt.Errorf("-rounds %d: expected 1 to 100", o.rounds)
	case o.duration < 200*time.Millisecond || o.duration > time.Minute:
		return fmt.Errorf("-span %v: expected 200ms to 1m", o.duration)
	}
	if _, err := exec.LookPath("wrk"); err != nil {
		return errors.New("wrk is needed to generate load: apt-get install wrk")
	}
	if o.profile != "" {
		if err := os.MkdirAll(o.profile, 0o755); err != nil {
			return fmt.Errorf("-profile: %w", err)
		}
	}
	if o.exact {
		return measureTurns(ctx, o, out)
	}
	return measurePeers(ctx, o, out)
}

// measurePeers runs every workload against every proxy in turn.
func measurePeers(ctx context.Context, o options, out io.Writer) (err error) {
	loads, err := selectByName(o.loads, workloads, func(l workload) string { return l.name })
	if err != nil {
		return fmt.Errorf("-loads: %w", err)
	}
	kinds, err := selectByName(o.peers, allPeers, func(p peerProxy) string { return p.name })
	if err != nil {
		return fmt.Errorf("-peers: %w", err)
	}
	dir, err := os.MkdirTemp("", "bench-proxy")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	b, err := newBenchmark(ctx, o, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.stop()) }()
	if o.against != "" {
		kinds = append([]peerProxy{baselinePeer(o.against)}, kinds...)
	}
	for _, kind := range kinds {
		if procs := strings.Split(o.procs, ","); kind.name == "own" && len(procs) > 1 {
			for _, n := range procs {
				if err := b.startPeer(ctx, orchWithProcs(n)); err != nil {
					return err
				}
			}
			continue
		}
		if err := b.startPeer(ctx, kind); err != nil {
			return err
		}
	}
	for _, l := range loads {
		if _, err := exec.LookPath("h2load"); err != nil && l.streams > 0 {
			fmt.Fprintf(os.Stderr, "skipping %s: h2load is not installed (apt-get install nghttp2-client)\n", l.name)
			continue
		}
		results := map[string][]measurement{}
		for range o.rounds {
			for _, p := range b.running {
				r, err := b.runWorkload(ctx, l, p)
				if err != nil {
					return fmt.Errorf("%s, load %s: %w", p.name, l.name, err)
				}
				results[p.name] = append(results[p.name], r)
			}
		}
		printReport(out, l, o.base, b.running, results)
	}
	return nil
}

// selectByName returns the elements of all that are named in a comma-separated list.
func selectByName[T any](list string, all []T, name func(T) string) ([]T, error) {
	if list == "all" {
		return all, nil
	}
	var out []T
	for want := range strings.SplitSeq(list, ",") {
		found := false
		for _, x := range all {
			if name(x) == want {
				out, found = append(out, x), true
			}
		}
		if !found {
			return nil, fmt.Errorf("unknown name %q", want)
		}
	}
	return out, nil
}
