package main

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"
)

// devOptions is what somebody asks for; what is empty is left to this program.
type devOptions struct {
	nodes           int
	engine, network string
}

func (o devOptions) validate() error {
	if o.nodes < 1 || o.nodes > maxDevNodes {
		return fmt.Errorf("--nodes %d: choose 1 to %d", o.nodes, maxDevNodes)
	}
	if o.engine != "" && o.engine != engineDocker && o.engine != engineProcess {
		return fmt.Errorf("--engine %q: choose %s or %s", o.engine, engineDocker, engineProcess)
	}
	if first, err := netip.ParseAddr(o.network + ".1"); o.network != "" && (err != nil || !first.Is4() || !first.IsLoopback()) {
		return fmt.Errorf("--network %q: give the first three numbers of loopback addresses, such as 127.0.5", o.network)
	}
	return nil
}

// devNetwork is the usual one; the next ones are taken where others are on it.
const (
	devNetwork  = "127.0.0"
	devNetworks = 10
)

// checkCompatible refuses what the cluster that is there can not become.
func (d *devCluster) checkCompatible(opts devOptions) error {
	for _, s := range []struct{ flag, asked, is string }{{"engine", opts.engine, d.engine}, {"network", opts.network, d.network}} {
		if s.asked != "" && s.is != "" && s.asked != s.is {
			return fmt.Errorf("--%s %s: the cluster in %s has %s: leave that out, or end the cluster first with '%s'", s.flag, s.asked, d.dir, s.is, d.downCommand)
		}
	}
	return nil
}

// chooseAddresses makes one of what is asked for and what is there: how many nodes there are to be,
// and at which addresses.
func (d *devCluster) chooseAddresses(ctx context.Context, opts devOptions) error {
	d.nodes = max(d.nodes, opts.nodes)
	switch {
	case d.network != "":
		// A node that was killed a moment ago may still have its ports.
		if err := retryFor(ctx, processExitTimeout, d.checkPortsFree); err != nil {
			return fmt.Errorf("a node can not start: %w: end what has it ('ss -ltnp' names it), or begin anew with '%s' and '%s'", err, d.downCommand, d.upCommand)
		}
		return nil
	case opts.network != "":
		d.network = opts.network
		if err := d.checkPortsFree(); err != nil {
			return fmt.Errorf("--network %s: %w: choose another, or leave that out", opts.network, err)
		}
	default:
		if err := d.chooseNetwork(); err != nil {
			return err
		}
	}
	return d.choosePort()
}

// processExitTimeout is how long a process may take to end that was killed.
const processExitTimeout = 5 * time.Second

func (d *devCluster) chooseNetwork() error {
	var first error
	for i := range devNetworks {
		d.network = fmt.Sprintf("127.0.%d", i)
		err := d.checkPortsFree()
		if err == nil {
			return nil
		}
		if first == nil {
			first = err
		}
	}
	return fmt.Errorf("%w, and so it is up to 127.0.%d: end what has it ('ss -ltnp' names it), or choose other addresses with --network", first, devNetworks-1)
}

// checkPortsFree says whether the ports are free at which the nodes that do not run are to listen:
// API, Raft, gossip and metrics, and the public one where that is known.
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

// checkCanListen says whether this user may listen at an address, and nobody does.
func checkCanListen(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return l.Close()
}

// choosePort takes 80 where every node can have it, else the next.
func (d *devCluster) choosePort() error {
	ports := []string{"80", "8080", "9080"}
	var err error
	for _, d.port = range ports {
		if err = d.checkPortsFree(); err == nil {
			return nil
		}
	}
	return fmt.Errorf("none of the ports %s is to be had, and the nodes need a public one: %w: 'ss -ltnp' names what has it", strings.Join(ports, ", "), err)
}

// devPollInterval is the time between two looks at something that takes a moment.
const devPollInterval = 20 * time.Millisecond

// retryFor calls f until it returns nil, for so long at most; then its last error counts.
func retryFor(ctx context.Context, limit time.Duration, f func() error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		err := f()
		if err == nil {
			return nil
		}
		select {
		case <-time.After(devPollInterval):
		case <-ctx.Done():
			return err
		}
	}
}
