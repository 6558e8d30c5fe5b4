package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// TestStatsAndAlerts counts a known number of requests with 'orchctl stats', and then breaks the
// cluster step by step while Prometheus evaluates deploy/alerts.yml.
func TestStatsAndAlerts(t *testing.T) {
	if _, err := exec.LookPath("prometheus"); err != nil {
		testutil.Missing(t, "needs Prometheus: apt install prometheus")
	}
	runParallel(t)
	c, ctx := startCluster(t, 3, statelessSpec(2, 2))
	via, waitForAlert := c.Nodes[0], startPrometheus(t, ctx, c)
	for _, n := range c.Nodes {
		if _, err := n.WaitHealthy(stepContext(t, ctx, 2*time.Minute), 2); err != nil {
			t.Fatal(err)
		}
		if err := testcluster.Poll(stepContext(t, ctx, time.Minute), 50*time.Millisecond, func() error { return n.Ready(ctx) }); err != nil {
			t.Fatal(err)
		}
	}
	var load testcluster.Load
	if load.Burst(ctx, c.Nodes, "/api/v1/categories", 300); len(load.Failures()) > 0 {
		t.Fatalf("requests failed: %v", load.Failures())
	}
	waitForStats(t, ctx, via, "100 requests on each node, and the usage of everything", func(s api.Stats) bool {
		acts := s.Services[0].Traffic
		return acts != nil && acts.Requests == 300 && acts.Errors == 0 && acts.P50MS > 0 && len(s.Containers) == 2 &&
			!slices.ContainsFunc(s.Nodes, func(n api.NodeStats) bool { return n.Usage == nil || n.Traffic.Requests != 100 }) &&
			!slices.ContainsFunc(s.Containers, func(c api.ContainerStats) bool { return c.Usage == nil || c.Usage.MemoryBytes < 1<<20 })
	})
	client := api.NewClient(via.Socket, nil)
	defer client.Close()
	if err := testcluster.Poll(stepContext(t, ctx, time.Minute), 200*time.Millisecond, func() error {
		h, err := client.StatsHistory(ctx, api.StatsHistoryQuery{Service: "acts", Range: 10 * time.Second})
		if err == nil && !slices.ContainsFunc(h.Points, func(p api.StatsPoint) bool { return p.Nodes == 3 && p.Replicas != nil && p.Replicas.Healthy == 2 }) {
			err = fmt.Errorf("history = %+v, want a point from 3 nodes with 2 healthy containers", h)
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}

	c.on(via).applyFile("broken", "name: broken\nimage: IMAGE\nprivate: true\nenv: {ACTS_DATA: /proc/missing}\n"+fastRollout)
	c.Nodes[2].Kill()
	waitForAlert("ServiceDown broken")
	waitForAlert("NodeDead " + c.Nodes[2].ID)
	waitForStats(t, ctx, via, "the dead node to be named", func(s api.Stats) bool {
		return slices.Contains(s.Missing, api.MissingNode{Node: c.Nodes[2].ID, Reason: "it is dead"}) && s.Nodes[2].Traffic == nil
	})
	c.Nodes[1].Kill()
	waitForAlert("NoLeader")
	waitForStats(t, ctx, via, "figures without a quorum", func(s api.Stats) bool { return len(s.Missing) == 2 && s.Cluster.Traffic != nil })
}

func waitForStats(t *testing.T, ctx context.Context, n *testcluster.Node, want string, matches func(api.Stats) bool) {
	t.Helper()
	err := testcluster.Poll(stepContext(t, ctx, 2*time.Minute), 500*time.Millisecond, func() error {
		var s api.Stats
		out, err := n.Ctl(ctx, "stats", "--window", "5m", "-o", "json")
		if err == nil && (json.Unmarshal([]byte(out), &s) != nil || !matches(s)) {
			err = fmt.Errorf("stats = %s, want %s", out, want)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	table, _ := n.Ctl(ctx, "stats")
	t.Log("\n" + table)
}

// startPrometheus scrapes every node. The rules are changed only to fire sooner. The returned
// function takes the name of an alert, followed by its service or subject.
func startPrometheus(t *testing.T, ctx context.Context, c *cluster) (waitForAlert func(string)) {
	rules, err := os.ReadFile("../../../deploy/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	config := "global: {scrape_interval: 2s, evaluation_interval: 1s}\nrule_files: [alerts.yml]\nscrape_configs:\n- job_name: orch\n  static_configs:\n"
	for _, n := range c.Nodes {
		config += fmt.Sprintf("  - targets: ['%s:7483']\n", n.IP)
	}
	dir, addr := t.TempDir(), c.Nodes[0].IP+":7490"
	for name, text := range map[string]string{
		"prometheus.yml": config, "alerts.yml": regexp.MustCompile(`for: \d+m`).ReplaceAllString(string(rules), "for: 2s"),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data",
		"--web.listen-address="+addr, "--log.level=warn")
	cmd.Dir, cmd.Stderr = dir, t.Output()
	wait, err := testutil.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { wait() })
	return func(want string) {
		t.Helper()
		err := testcluster.Poll(stepContext(t, ctx, 2*time.Minute), 200*time.Millisecond, func() error {
			resp, err := c.HTTP.Get("http://" + addr + "/api/v1/alerts")
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			type alert struct {
				State  string
				Labels struct{ Alertname, Service, Subject string }
			}
			var body struct{ Data struct{ Alerts []alert } }
			if err := json.NewDecoder(resp.Body).Decode(&body); err != nil {
				return err
			}
			for _, a := range body.Data.Alerts {
				if a.State == "firing" && strings.TrimSpace(a.Labels.Alertname+" "+a.Labels.Service+a.Labels.Subject) == want {
					return nil
				}
			}
			return fmt.Errorf("alerts = %+v, want %s to fire", body.Data.Alerts, want)
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
