package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/runner"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// TestIsolationCost is a benchmark. It alternates between an open and an isolated project on one node,
// before and after that node has got 100 isolated projects, and prints the medians and their growth.
func TestIsolationCost(t *testing.T) {
	runAlone(t, isBenchmark)
	if os.Getenv("BENCH_ISOLATION") == "" {
		testutil.NotApplicable(t, "run make bench-isolation")
	}
	c := startCallerCluster(t, 1, func(*testcluster.Node) {})
	c.openProjects("open")
	c.ctl("project", "create", "p0")
	for _, project := range []string{"open", "p0"} {
		c.applyCallers(project, "name: db, command: [serve, db]", "name: web, command: [serve, web]")
	}
	alone := c.compareProjects("1 isolated project")

	const projects = 100
	for i := 1; i < projects; i++ {
		file, err := c.WriteSpec("web", fmt.Sprintf("{name: web, image: %s, private: true, command: [serve, p%d], "+
			"health: {path: /, interval: 10s}, scale: {max: 1}}", c.image, i))
		c.must(err)
		c.ctl("project", "create", fmt.Sprint("p", i))
		c.ctl("apply", "--wait", "0", "-p", fmt.Sprint("p", i), "-f", file)
	}
	_, err := c.via.WaitHealthy(stepContext(t, c.ctx, 5*time.Minute), projects+3)
	c.must(err)
	for i := 1; i < projects; i++ {
		c.expectCalls("exec", fmt.Sprintf("p%d-web", i), fmt.Sprintf("web:8000=p%d", i), fmt.Sprintf("p%d-web:8000", i-1))
		awaitSpare(t, c.ctx, fmt.Sprintf("p%d-web", i)) // its creation would compete with a repair
	}
	among := c.compareProjects("100 isolated projects")
	for i, project := range []string{"open", "isolated"} {
		growth := func(what string) time.Duration { return (among[what][i] - alone[what][i]).Round(time.Millisecond) }
		fmt.Printf("growth from 1 to 100   %-8s   repair %8v   orch's part %8v   Docker alone %8v\n",
			project, growth("repair"), growth("orch's part"), growth("Docker alone"))
	}
}

// TestCallCost is a benchmark. It alternates between a call by name in a new project of the last release and of
// this code, and prints the medians.
func TestCallCost(t *testing.T) {
	runAlone(t, isBenchmark)
	if os.Getenv("BENCH_ISOLATION") == "" {
		testutil.NotApplicable(t, "run make bench-isolation")
	}

	clusters := [2]*cluster{
		startCallerCluster(t, 1, useRelease(t, lastRelease)), startCallerCluster(t, 1, func(*testcluster.Node) {}),
	}
	for _, c := range clusters {
		c.applyCallers("shop", "name: db, command: [serve, db]", "name: web, command: [serve, web]")
	}

	const rounds = 15
	var fresh, open [2][rounds]time.Duration
	for round := range rounds {
		for i, c := range clusters {
			times := c.ctl("exec", "web", "--", "/caller", "time", "db:8000")
			_, err := fmt.Sscan(times, &fresh[i][round], &open[i][round])
			c.must(err)
		}
	}

	report := func(what string, samples [2][rounds]time.Duration) {
		slices.Sort(samples[0][:])
		slices.Sort(samples[1][:])
		before, now := samples[0][rounds/2], samples[1][rounds/2]
		fmt.Printf("%-16s last release %12v   now %12v   ratio %.2f\n", what, before, now, float64(now)/float64(before))
	}
	report("new connection", fresh)
	report("open connection", open)
}

// compareProjects prints and returns the medians of each measurement, in the open and the isolated project.
func (c *cluster) compareProjects(title string) map[string][2]time.Duration {
	const rounds = 9
	samples := [2]map[string][]time.Duration{{}, {}}
	for range rounds {
		for i, prefix := range []string{"", "p0-"} {
			var fresh, open time.Duration
			_, err := fmt.Sscan(c.ctl("exec", prefix+"web", "--", "/caller", "time", "db:8000"), &fresh, &open)
			c.must(err)
			record := func(what string, took time.Duration) { samples[i][what] = append(samples[i][what], took) }
			record("new connection", fresh)
			record("open connection", open)
			record("Docker alone", c.timePlainRestart(prefix+"db"))
			repair := timeRepair(c.t, c.ctx, c.via, prefix+"db")
			record("repair", repair)
			record("orch's part", c.timeOutsideDocker(prefix+"db", repair))
		}
	}
	medians := map[string][2]time.Duration{}
	for _, what := range []string{"new connection", "open connection", "repair", "orch's part", "Docker alone"} {
		open := slices.Sorted(slices.Values(samples[0][what]))[rounds/2]
		isolated := slices.Sorted(slices.Values(samples[1][what]))[rounds/2]
		fmt.Printf("%-22s %-16s open %12v   isolated %12v   ratio %.2f\n", title, what, open, isolated, float64(isolated)/float64(open))
		medians[what] = [2]time.Duration{open, isolated}
	}
	return medians
}

// timeOutsideDocker returns how much of the repair that has just ended was not spent on Docker's kill and start:
// from the container's exit until its spare is renamed, and from the spare's start until it is healthy.
func (c *cluster) timeOutsideDocker(service string, repair time.Duration) time.Duration {
	healthy := time.Now()
	out, err := testcluster.Docker(c.ctx, "events", "--format", "{{.Action}} {{.TimeNano}}",
		"--since", healthy.Add(-repair).Format(time.RFC3339Nano), "--until", healthy.Format(time.RFC3339Nano),
		"--filter", "label="+runner.LabelService+"="+service,
		"--filter", "event=die", "--filter", "event=rename", "--filter", "event=start")
	c.must(err)
	var exited, renamed, started int64
	if _, err := fmt.Sscanf(out, "die %d\nrename %d\nstart %d", &exited, &renamed, &started); err != nil {
		c.t.Fatalf("events of the repair = %q, want die, rename and start", out)
	}
	return time.Duration(renamed-exited) + healthy.Sub(time.Unix(0, started))
}

// awaitSpare waits for the spare of a service's first container, which it gets 10 s after it has become healthy.
func awaitSpare(t *testing.T, ctx context.Context, service string) {
	err := testcluster.Poll(stepContext(t, ctx, time.Minute), 200*time.Millisecond, func() error {
		if id, _ := testcluster.Docker(ctx, "ps", "-aq", "--filter", "name=^"+service+"-1-.*-spare$"); id == "" {
			return fmt.Errorf("%s has no spare", service)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// timePlainRestart returns how long Docker takes for the operations of a repair, on the network of a service's
// container: while it kills and removes a container, it renames a spare, and starts that once the port is free.
func (c *cluster) timePlainRestart(service string) time.Duration {
	docker := func(args ...string) string {
		out, err := testcluster.Docker(c.ctx, args...)
		c.must(err)
		return out
	}
	neighbor, err := testcluster.ContainerID(c.ctx, waitForRow(c.t, c.via, c.ctx, service, func(testcluster.Row) error { return nil }))
	c.must(err)
	network := docker("inspect", "--format", "{{.HostConfig.NetworkMode}}", neighbor)
	published := c.via.IP + ":9000"
	create := []string{"create", "--network", network, "--publish", published + ":8000", c.image, "serve", "plain"}
	old, spare := docker(create...), docker(create...)
	defer testcluster.Docker(context.WithoutCancel(c.ctx), "rm", "--force", old, spare)
	docker("start", old)
	start := time.Now()
	var removal errgroup.Group
	removal.Go(func() error {
		_, err := testcluster.Docker(c.ctx, "rm", "--force", old)
		return err
	})
	docker("rename", spare, "plain-"+spare)
	c.must(testcluster.Poll(stepContext(c.t, c.ctx, time.Minute), 5*time.Millisecond, func() error {
		listener, err := net.Listen("tcp", published)
		if err != nil {
			return err
		}
		return listener.Close()
	}))
	docker("start", spare)
	c.must(removal.Wait())
	return time.Since(start)
}

// timeRepair kills a service's container once it has a spare, and returns the time until the next is healthy.
func timeRepair(t *testing.T, ctx context.Context, n *testcluster.Node, service string) time.Duration {
	awaitSpare(t, ctx, service)
	// A full pass has just created the spare, and a real crash may come at any time between two of them.
	<-stepContext(t, ctx, rand.N(runner.DefaultInterval)).Done()
	old := waitForRow(t, n, ctx, service, func(testcluster.Row) error { return nil })
	took, err := n.TimeRepair(ctx, old)
	if err != nil {
		t.Fatal(err)
	}
	return took
}
