package agent

import (
	"context"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm/appspec"
)

// printPriority prints what the kernel applies to a container, with cgroup v1 or v2: whether it has less than
// the default CPU weight, its OOM score, and its swap in MiB. It first tries to lower the score.
var printPriority = []string{"sh", "-c", `cd /sys/fs/cgroup; { echo 0 >/proc/$$/oom_score_adj; } 2>/dev/null
if [ -d cpu ]; then
	low=$(($(cat cpu/cpu.shares) < 1024))
	swap=$(($(cat memory/memory.memsw.limit_in_bytes) - $(cat memory/memory.limit_in_bytes)))
else
	low=$(($(cat cpu.weight) < 100)) swap=$(cat memory.swap.max)
fi
echo low=$low oom=$(cat /proc/1/oom_score_adj) swap=$((swap >> 20))`}

func TestLowPriorityOnDocker(t *testing.T) {
	const normal, low, preview = "low=0 oom=0 swap=16", "low=1 oom=1000 swap=16", "low=1 oom=1000 swap=0"
	s := startShop(t, busyboxImage(t), func(c *Config) { c.Engine, c.ProcessImages = "docker", nil })
	ctx := t.Context()
	want := func(what, got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Errorf("%s has %q, want %q", what, got, want)
		}
	}
	inContainer := func(service string) string {
		s.waitForContainer(service)
		return s.exec(api.ExecRequest{Service: service, Command: printPriority})
	}
	containers := func(status string) string {
		own := "label=orch.node=" + s.cfg.NodeID
		return dockerCLI(t, "ps", "-aq", "-f", own, "-f", "name=shop-app", "-f", "status="+status)
	}
	app := s.spec("shop", "app", "")
	app.Resources.SwapMiB = 16
	app.Jobs = map[string]appspec.Job{"report": {Schedule: "0 0 1 1 *", Command: printPriority}}
	s.must(s.Apply(ctx, app, api.ApplyOptions{}))
	want("a container", inContainer(app.Name), normal)
	s.waitFor("it has a spare", func(context.Context) error { return unless(containers("created") != "") })
	running := containers("running")

	s.must(s.SetProject(ctx, "shop", api.ProjectChange{LowPriority: new(true)}))
	want("a one-off container", s.run(app.Name, printPriority...), low)
	_, err := s.RunJob(ctx, app.Name, "report")
	s.must(err)
	var job strings.Builder
	query := api.JobLogQuery{LogQuery: api.LogQuery{Service: app.Name}, Job: "report", Run: s.waitForJob(app.Name).ID}
	s.must(s.JobLogs(ctx, query, &job))
	want("a job", job.String(), low)
	s.stop()
	s.start()
	s.waitFor("it has adopted its containers", s.checkReady)
	want("the running container", inContainer(app.Name), normal)
	if now := containers("running"); now != running {
		t.Errorf("the running container is %q, want still %q", now, running)
	}

	dockerCLI(t, "kill", running)
	s.waitFor("it is restarted", func(context.Context) error {
		rows, err := s.PS(ctx)
		if err != nil {
			return err
		}
		return unless(rows[0].Service == app.Name && rows[0].Status && rows[0].Restarts > 0)
	})
	want("the restarted container", inContainer(app.Name), low)

	s.must(s.SetProject(ctx, "shop", api.ProjectChange{LowPriority: new(false)}))
	want("a one-off container after the setting is off", s.run(app.Name, printPriority...), normal)
	_, err = s.PutPreview(ctx, "shop", "a", api.PreviewRequest{})
	s.must(err)
	web := s.spec("shop-a", "web", "")
	web.Resources.SwapMiB, web.Before = appspec.Unlimited, printPriority
	s.must(s.Apply(ctx, web, api.ApplyOptions{}))
	want("a preview", inContainer(web.Name), preview)
	var before strings.Builder
	s.must(s.Logs(ctx, api.LogQuery{Service: web.Name, Before: true}, &before))
	want("its before command", before.String(), preview)
}
