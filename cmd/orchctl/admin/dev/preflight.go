//go:build linux

package dev

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"orch/cmd/orchctl/cli/await"
)

// devOptions holds the flags of `dev up`. Empty values are chosen automatically.
type devOptions struct {
	nodes           int
	engine, network string
}

func (o devOptions) validate() error {
	if o.nodes < 1 || o.nodes > maxDevNodes {
		return fmt.Errorf("--nodes %d: must be between 1 and %d", o.nodes, maxDevNodes)
	}
	if o.engine != "" && o.engine != engineDocker && o.engine != engineProcess {
		return fmt.Errorf("--engine %q: expected %s or %s", o.engine, engineDocker, engineProcess)
	}
	if first, err := netip.ParseAddr(o.network + ".1"); o.network != "" && (err != nil || !first.Is4() || !first.IsLoopback()) {
		return fmt.Errorf("--network %q: expected the first three octets of a loopback address, such as 127.0.5", o.network)
	}
	return nil
}

// defaultDevNetwork is the default address prefix. If it is in use, the following ones are tried,
// up to maxDevNetworks in total.
const (
	defaultDevNetwork = "127.0.0"
	maxDevNetworks    = 10
)

// checkCompatible rejects options that conflict with the existing cluster.
func (d *devCluster) checkCompatible(opts devOptions) error {
	for _, s := range []struct{ flag, requested, current string }{{"engine", opts.engine, d.engine}, {"network", opts.network, d.network}} {
		if s.requested != "" && s.current != "" && s.requested != s.current {
			return fmt.Errorf("--%s %s: the cluster in %s uses %s: omit the flag, or remove the cluster first with '%s'",
				s.flag, s.requested, d.dir, s.current, d.downCommand)
		}
	}
	return nil
}

// chooseAddresses determines the number of nodes and their addresses from the options and the
// existing cluster.
func (d *devCluster) chooseAddresses(ctx context.Context, opts devOptions) error {
	d.nodes = max(d.nodes, opts.nodes)
	switch {
	case d.network != "":
		// A node that was just killed may still hold its ports.
		if err := retryFor(ctx, processExitTimeout, d.checkPortsFree); err != nil {
			return fmt.Errorf("cannot start a node: %w: stop the process that uses the port (see 'ss -ltnp'), or start over with '%s' and '%s'",
				err, d.downCommand, d.upCommand)
		}
		return nil
	case opts.network != "":
		d.network = opts.network
		if err := d.checkPortsFree(); err != nil {
			return fmt.Errorf("--network %s: %w: choose another network, or omit the flag", opts.network, err)
		}
	default:
		if err := d.chooseNetwork(); err != nil {
			return err
		}
	}

	return d.choosePort()
}

// processExitTimeout is how long a killed process may take to exit.
const processExitTimeout = 5 * time.Second

func (d *devCluster) chooseNetwork() error {
	var first error
	for i := range maxDevNetworks {
		d.network = fmt.Sprintf("127.0.%d", i)
		err := d.checkPortsFree()
		if err == nil {
			return nil
		}
		if first == nil {
			first = err
		}
	}
	return fmt.Errorf("%w, and no network up to 127.0.%d is free: stop the processes that use the ports (see 'ss -ltnp'), or choose other addresses with --network",
		first, maxDevNetworks-1)
}

// checkPortsFree checks the ports of the nodes that are not running: API, Raft, gossip, metrics,
// and the public port once it is chosen.
func (d *devCluster) checkPortsFree() error {
	ports := []string{"7480", "7481", "7482", "7483"}
	if d.port != "" {
		ports = append(ports, d.port)
	}
	for n := 1; n <= d.nodes; n++ {
		for _, port := range ports {
			if d.pids[n] != 0 {
				break
			}
			if err := checkCanListen(net.JoinHostPort(d.ip(n), port)); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkCanListen returns an error unless this user can listen on addr.
func checkCanListen(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return l.Close()
}

// choosePort selects port 80 if every node can use it, or else the next candidate.
func (d *devCluster) choosePort() error {
	ports := []string{"80", "8080", "9080"}
	var err error
	for _, d.port = range ports {
		if err = d.checkPortsFree(); err == nil {
			return nil
		}
	}
	return fmt.Errorf("the nodes need a public port, but none of %s is available: %w: run 'ss -ltnp' to see what uses them",
		strings.Join(ports, ", "), err)
}

// devPollInterval is the time between checks while waiting for a local node.
const devPollInterval = 20 * time.Millisecond

// retryFor calls f until it returns nil or limit has elapsed, and returns its last error.
func retryFor(ctx context.Context, limit time.Duration, f func() error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		err := f()
		if err == nil {
			return nil
		}
		if await.Sleep(ctx, devPollInterval) != nil {
			return err
		}
	}
}
