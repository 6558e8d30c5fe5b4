package machines_test

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testutil"
)

const (
	defaultCutsPerCase = 2
	// cutTimeout covers one cut with its preparation and checks.
	cutTimeout = 10 * time.Minute
)

// TestPowerChaos implements `make chaos-power`. The cuts run one after another on one cluster.
func TestPowerChaos(t *testing.T) {
	deb, cases := testutil.ProofPackage(t), selectPowerCases(t)
	seed := parseSetting(t, "SEED", os.Getenv(testutil.ProofSeedVariable), rand.IntN(1e6))
	cuts := parseSetting(t, "CUTS", os.Getenv(testutil.ProofCutsVariable), defaultCutsPerCase*len(cases))
	if cuts < len(cases) {
		t.Fatalf("CUTS=%d: expected at least one for each of the %d cases; choose fewer with CASE", cuts, len(cases))
	}
	t.Logf("SEED=%d CUTS=%d", seed, cuts)
	lab := newPowerLab(t, deb)
	table := []string{fmt.Sprintf(cutFormat, "CUT", "MACHINES", "MOMENT", "RESULT")}
	defer func() { t.Logf("SEED=%d CUTS=%d\n%s", seed, cuts, strings.Join(table, "\n")) }()
	for i, c := range cases {
		if c.setUp != nil {
			c.setUp(lab)
		}
		lab.duration = 0
		for n := range (cuts + len(cases) - 1 - i) / len(cases) {
			name := fmt.Sprint(c.name, n+1)
			table = append(table, lab.runCut(c, name, seed))
			lab.removeProject(name)
			lab.checkHealthy()
		}
	}
}

func selectPowerCases(t *testing.T) []powerCase {
	if testutil.ProofCase() == "" {
		return powerCases
	}
	selected := strings.Split(testutil.ProofCase(), ",")
	var cases []powerCase
	var names []string
	for _, c := range powerCases {
		names = append(names, c.name)
		if slices.Contains(selected, c.name) {
			cases = append(cases, c)
		}
	}
	if len(cases) != len(selected) {
		t.Fatalf("CASE=%s: expected one or more of %s", testutil.ProofCase(), strings.Join(names, ","))
	}
	return cases
}

func parseSetting(t *testing.T, name, value string, fallback int) int {
	n, err := strconv.Atoi(cmp.Or(value, strconv.Itoa(fallback)))
	if err != nil {
		t.Fatalf("%s=%s: expected a whole number", name, value)
	}
	return n
}

// powerCut is one operation with one power cut.
type powerCut struct {
	*scenario
	lab    *powerLab
	name   string // also of its project, service, volume and images
	dir    string // of its Compose file
	random *rand.Rand
	via    *machines.Machine // the node that orchctl connects to
	writes ackLog

	victims, moment string // for the table
}

const cutFormat = "%-12s %-10s %-18s %s"

// runCut returns a line of the table.
func (l *powerLab) runCut(operation powerCase, name string, seed int) string {
	// The choices depend only on the seed and the name, so that CASE repeats those of a whole run.
	source := rand.NewPCG(uint64(seed), uint64(crc32.ChecksumIEEE([]byte(name))))
	c := &powerCut{lab: l, name: name, random: rand.New(source), victims: "-", moment: "-"}
	passed := l.t.Run(name, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(l.ctx, cutTimeout)
		defer cancel()
		c.scenario = &scenario{Lab: l.Lab, t: t, ctx: ctx, start: l.start}
		c.dir, c.via = t.TempDir(), c.pick(l.Machines)
		operation.run(c)
		c.checkHealthy()
		c.checkNoOutdatedVolumes()
	})
	result := "passed"
	if !passed {
		l.boot(l.Machines)
		result = "FAILED: see " + l.saveJournals(fmt.Sprint(seed, "-", name))
	}
	line := fmt.Sprintf(cutFormat, name, c.victims, c.moment, result)
	l.logProgress(line)
	return line
}

func (c *powerCut) pick(among []*machines.Machine) *machines.Machine {
	return among[c.random.IntN(len(among))]
}

// interrupt runs an operation, cuts the power of one or all of the running machines, and boots them again.
// It reports whether the operation was acknowledged.
//
// A case's first cut hits all machines as soon as the operation ends, which is when a missing sync shows. It also
// measures the operation, so that later cuts can come at a seeded fraction of it.
func (c *powerCut) interrupt(running []*machines.Machine, operation func(context.Context) error) bool {
	c.t.Helper()
	victims := []*machines.Machine{c.pick(running)}
	c.victims = strings.TrimPrefix(victims[0].Name, c.Name+"-")
	isFirst := c.lab.duration == 0
	if c.random.IntN(5) < 2 || isFirst {
		victims, c.victims = running, "all"
	}
	delay := cutTimeout
	if fraction := 1.2 * c.random.Float64(); fraction < 1 && !isFirst {
		delay = time.Duration(fraction * float64(c.lab.duration))
	}

	var client sync.WaitGroup
	defer client.Wait()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	var result error
	c.must(machines.CutPower(c.ctx, victims, func() {
		start, due := time.Now(), time.NewTimer(delay)
		client.Go(func() {
			result = operation(ctx)
			cancel()
		})
		select {
		case <-due.C:
			c.moment = fmt.Sprintf("during, %.2f s", delay.Seconds())
		case <-ctx.Done():
			client.Wait()
			c.must(result)
			c.lab.duration = time.Since(start)
			c.moment = fmt.Sprintf("after, %.2f s", c.lab.duration.Seconds())
		}
	}))
	c.logProgress(fmt.Sprintf("power cut of %s (%s)", c.victims, c.moment))
	c.boot(victims)
	for _, m := range victims { // a node lists its saved state before it has caught up and can take commands
		c.waitForSuccess(m, "curl -fsS -m 10 http://127.0.0.1:7483/-/ready")
	}
	if len(running) == len(c.Machines) {
		c.waitForCluster()
	}
	cancel()
	client.Wait()
	c.logProgress("the machines are back")
	return result == nil
}

// interruptCommand repeats the command only if it was not acknowledged, because that could hide a loss.
func (c *powerCut) interruptCommand(args ...string) {
	c.t.Helper()
	if !c.interrupt(c.Machines, func(ctx context.Context) error { return c.tryOrchctl(ctx, args...) }) {
		c.orchctl(args...)
	}
}

func (s *scenario) boot(all []*machines.Machine) {
	s.t.Helper()
	var boots errgroup.Group
	for _, m := range all {
		boots.Go(func() error { return m.Start(s.ctx) })
	}
	s.must(boots.Wait())
}

// withTimeout returns a scenario whose waits end sooner.
func (s *scenario) withTimeout(limit time.Duration) *scenario {
	ctx, cancel := context.WithTimeout(s.ctx, limit)
	s.t.Cleanup(cancel)
	return &scenario{Lab: s.Lab, t: s.t, ctx: ctx, start: s.start}
}

func (s *scenario) checkHealthy() {
	s.t.Helper()
	s.withTimeout(cutTimeout/3).waitForSuccess(s.Machines[0], "orchctl status --check")
}

// saveJournals returns the directory that it has written.
func (s *scenario) saveJournals(name string) string {
	dir := filepath.Join("artifacts/chaos-power", name)
	s.must(os.MkdirAll(filepath.Join("../../..", dir), 0o755))
	for _, m := range s.Machines {
		out := s.output(m, `set +e; journalctl --no-pager -o short-precise --since -15min
orchctl events -o wide; orchctl status; orchctl ps -o wide; orchctl volume ls; docker ps -a; true`)
		s.must(os.WriteFile(filepath.Join("../../..", dir, m.Instance+".log"), []byte(out), 0o644))
	}
	return dir
}
