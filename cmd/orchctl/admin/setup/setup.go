// Package setup installs, extends and upgrades a cluster through the system's ssh.
//
// It changes nothing but package caches until all machines have passed their checks, and it never
// removes a node's data. It keeps no state: each run works from what it finds, so an interrupted
// run can be repeated.
package setup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/await"
	"orch/cmd/orchctl/cli/ssh"
)

// Config describes one run.
type Config struct {
	Targets   []string          // ssh destinations; the first determines the cluster
	Packages  string            // directory
	WireGuard string            // auto, on or off
	NodeAddrs map[string]string // IP addresses, by target or its host
	Wait      time.Duration     // for a node to become healthy
	Progress  io.Writer
	// Login is called once all machines are members. grant returns a new admin bundle.
	Login func(ctx context.Context, c Cluster, grant func(user string) ([]byte, error)) error
}

// Cluster is the result of a run.
type Cluster struct {
	Status    api.Status
	Routes    map[string]ssh.Route // by the API address that the node announces
	WireGuard bool
	Public    bool // some nodes reach each other at public addresses
	// ComposeTargets are the machines on which Docker Compose runs an application.
	ComposeTargets []string
}

func hostOf(target string) string {
	if rest, ok := strings.CutPrefix(target, "ssh://"); ok {
		target, _, _ = strings.Cut(rest, ":")
	}
	return target[strings.LastIndex(target, "@")+1:]
}

func (c Config) nodeAddr(target string) string {
	if ip, ok := c.NodeAddrs[target]; ok {
		return ip
	}
	return c.NodeAddrs[hostOf(target)]
}

func (c Config) validate() error {
	var errs []error
	if len(c.Targets) == 0 {
		errs = append(errs, errors.New("name at least one machine"))
	}

	for _, target := range c.Targets {
		errs = append(errs, ssh.CheckTarget(target))
	}

	if !slices.Contains([]string{"auto", "on", "off"}, c.WireGuard) {
		errs = append(errs, fmt.Errorf("--wireguard %q: expected auto, on or off", c.WireGuard))
	}
	if c.Wait <= 0 {
		errs = append(errs, fmt.Errorf("--wait %s: expected a positive duration, such as 2m", c.Wait))
	}

	for host, ip := range c.NodeAddrs {
		named := slices.ContainsFunc(c.Targets, func(t string) bool { return t == host || hostOf(t) == host })
		if a, err := netip.ParseAddr(ip); err != nil || !a.Is4() || !a.IsGlobalUnicast() || !named {
			errs = append(errs, fmt.Errorf("--node-addr %q: expected HOST=IP with one of the named machines and its IPv4 address", host+"="+ip))
		}
	}

	return errors.Join(errs...)
}

// runner carries out one run.
type runner struct {
	cfg      Config
	release  release
	machines []*machine
	restic   map[string][]byte // the binaries to upload, by architecture
	printing sync.Mutex
	down     []string // the services that had no healthy container before the run
}

// Run makes the machines members of one cluster that run the release in cfg.Packages.
func Run(ctx context.Context, cfg Config) (Cluster, error) {
	if cfg.Packages == "" {
		cfg.Packages = defaultPackages()
	}

	packages, err := findRelease(cfg.Packages)
	if err := errors.Join(cfg.validate(), err); err != nil {
		return Cluster{}, err
	}

	sockets, err := os.MkdirTemp("/tmp", "orch-ssh-") // $TMPDIR on macOS is too long for a socket's path
	if err != nil {
		return Cluster{}, err
	}
	defer os.RemoveAll(sockets)

	r := &runner{cfg: cfg, release: packages}
	for i, target := range cfg.Targets {
		m := &machine{target: target, controlPath: filepath.Join(sockets, strconv.Itoa(i))}
		defer m.disconnect()
		r.machines = append(r.machines, m)
	}

	p, err := r.check(ctx)
	if err != nil {
		return Cluster{}, err
	}

	c, err := r.apply(ctx, p)
	if err != nil {
		return c, fmt.Errorf("%w\nSetup has stopped. Run the same command again to continue", err)
	}

	return c, nil
}

// check returns the plan, or the problems of all machines.
func (r *runner) check(ctx context.Context) (plan, error) {
	var connected, peers []*machine
	for _, m := range r.machines { // one at a time, because ssh may prompt
		r.progress(m, "checking")
		if m.connect(ctx) {
			connected = append(connected, m)
		}
	}

	forEach(connected, func(m *machine) error {
		defer r.reportStep(m, "inspecting the machine")()
		m.inspect(ctx, r.release.version)
		return nil
	})

	p := makePlan(r.machines, r.release, r.cfg)
	for _, m := range connected {
		for _, warning := range m.warnings {
			r.progress(m, "warning: "+warning)
		}

		foreign := m.isMember() && m.clusterID != r.machines[0].clusterID
		duplicate := slices.ContainsFunc(peers, func(other *machine) bool { return other.bindIP() == m.bindIP() })
		canTestPorts := m.inspected && len(m.missing) == 0 && m.bindIP() != ""
		if m.isStoppedMember() { // its WireGuard tunnel may be down
			continue
		}
		if canTestPorts && !foreign && !duplicate {
			peers = append(peers, m)
		}
	}

	if len(peers) > 1 {
		done := r.reportStep(peers[0], "testing the ports between the machines")
		checkPorts(ctx, peers, p.wireGuard)
		done()
	}

	forEach(connected, func(m *machine) error { r.findDependencies(ctx, m, p.wireGuard); return nil })
	if !slices.ContainsFunc(r.machines, func(m *machine) bool { return len(m.problems) > 0 }) {
		r.downloadDependencies(ctx)
	}

	if ctx.Err() != nil {
		return p, fmt.Errorf("nothing was changed: %v", context.Cause(ctx))
	}

	var problems strings.Builder
	for _, m := range r.machines {
		for _, problem := range m.problems {
			fmt.Fprintf(&problems, "\n  %s: %s", m.target, problem)
		}
	}

	if problems.Len() > 0 {
		return p, fmt.Errorf("nothing was changed, because of these problems:%s", &problems)
	}

	return p, nil
}

func (r *runner) progress(m *machine, text string) {
	width := 0
	for _, target := range r.cfg.Targets {
		width = max(width, len(target))
	}
	r.printing.Lock()
	defer r.printing.Unlock()
	fmt.Fprintf(r.cfg.Progress, "%-*s  %s\n", width, m.target, text)
}

// reportStep shows that a step goes on, until done is called. It must not be one in which ssh may prompt.
func (r *runner) reportStep(m *machine, text string) (done func()) {
	lines := &cli.LineWriter{Each: func(line []byte) error {
		r.progress(m, strings.TrimSpace(string(line)))
		return nil
	}}
	return await.StepNamed(&cli.Session{Stderr: lines}, text)
}

// maxParallel is how many machines are worked on at once.
const maxParallel = 16

// forEach calls f for all machines concurrently and returns all errors.
func forEach(machines []*machine, f func(*machine) error) error {
	errs := make([]error, len(machines))
	var group errgroup.Group
	group.SetLimit(maxParallel)
	for i, m := range machines {
		group.Go(func() error { errs[i] = f(m); return nil })
	}
	group.Wait()
	return errors.Join(errs...)
}
