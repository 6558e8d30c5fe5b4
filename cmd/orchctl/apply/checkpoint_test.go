package apply_test

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestPartialCheckpointIsAWarning(t *testing.T) {
	const logs = `---
{name: logs, project: shop, image: 'logs:1', private: true, volumes: [
  {name: dumped, target: /a, scope: cluster, backup: {dump: [dump]}},
  {name: cache, target: /b, scope: cluster, backup: {checkpoint: 'off'}}]}`
	c := clitest.ServeRelease(t, ", backup: {}")
	clitest.WriteTestFile(t, "logs.yaml", logs)
	clitest.MustRun(t, "apply", "-f", "logs.yaml", "--no-checkpoint")
	c.Start("logs", 1, "n1")
	c.EndRollouts(fsm.Good, "logs")
	clitest.WriteTestFile(t, "logs.yaml", strings.Replace(logs, "logs:1", "logs:2", 1))
	for _, args := range []string{"shop.yaml", "logs.yaml", "shop.yaml -o json"} {
		stdout, stderr, _ := clitest.RunWithStreams(t, "apply --dry-run -f "+args)
		clitest.WantText(t, strings.Join(strings.Fields(stdout+stderr), " "),
			"warning: the checkpoint of project shop is partial: it does not restore "+
				"volume dumped (it needs a backup without dump), volume cache (it has checkpoint: off)")
	}
}

func TestDeploymentThatCanHaveNoCheckpointIsNotStopped(t *testing.T) {
	for name, tt := range map[string]struct {
		backup              string
		repository, hasData bool
	}{
		"no repository":   {", backup: {}", false, true},
		"no backup":       {"", true, true},
		"checkpoint: off": {", backup: {checkpoint: 'off'}", true, true},
		"a dump":          {", backup: {dump: [dump]}", true, true},
		"no data yet":     {", backup: {}", true, false},
	} {
		t.Run(name, func(t *testing.T) {
			c := clitest.NewVolumeCluster(t)
			if tt.repository {
				c.Commit(fsm.SetBackupRepository{Repository: fsm.BackupRepository{ID: "r1", Location: "/r", Password: "p"}})
			}
			clitest.WriteRelease(t, 1, tt.backup, "")
			clitest.MustRun(t, "apply", "-f", "shop.yaml", "--wait", "0")
			if tt.hasData {
				c.Start("db", 1, "n1")
			}
			c.EndRollouts(fsm.Good, "db", "worker", "web")

			clitest.WriteRelease(t, 2, tt.backup, "")
			clitest.MustRun(t, "apply", "-f", "shop.yaml", "--yes", "--wait", "0", "--checkpoint-timeout", "1ms")

			if h := c.View().History("shop"); h.Latest().Number != 2 || len(h.Checkpoints) != 0 {
				t.Errorf("history = %+v, want deployment 2 and no checkpoint", h)
			}
		})
	}
}

func TestSlowPauseIsAWarning(t *testing.T) {
	c := clitest.ServeRelease(t, ", backup: {}")
	c.Commit(fsm.BeginStandby{Key: "data", Seen: c.View().Applied, To: "n2"})
	b, _ := c.View().BackupRecord("data")
	id := b.Run.ID
	c.Commit(fsm.ReportStandby{ID: id, Node: "n2", Copied: true},
		fsm.FreezeStandby{ID: id, Deadline: c.View().Stamp + 60_000},
		fsm.ConfirmStandby{ID: id, Node: "n1", PausedMS: 2500},
		fsm.FinishStandby{ID: id, Node: "n2", Bytes: []int64{1}})
	clitest.WantOutput(t, "apply -f shop.yaml --dry-run", "checkpoint: data, before", "took 2.5s", "--no-checkpoint")

	writeWorkerRelease(t, ", backup: {}")
	clitest.WantOutput(t, "apply -f shop.yaml --dry-run", "warning: volume data gets no checkpoint", "checkpoint: required")

	clitest.WriteTestFile(t, "worker.yaml", "{name: worker, project: shop, image: 'app:2', private: true}")
	clitest.WantOutput(t, "apply -f worker.yaml --dry-run", "warning: volume data gets no checkpoint")
}

// writeWorkerRelease changes only the image of a service that has no volume and no before command.
func writeWorkerRelease(t *testing.T, backup string) {
	clitest.WriteRelease(t, 1, backup, "")
	file, err := os.ReadFile("shop.yaml")
	if err != nil {
		t.Fatal(err)
	}

	withoutWeb, _, _ := strings.Cut(string(file), "---\n{name: web")
	clitest.WriteTestFile(t, "shop.yaml", strings.Replace(withoutWeb, "app:1", "app:2", 1))
}

func TestNewImageWithoutAVolumeTakesACheckpoint(t *testing.T) {
	c := clitest.ServeRelease(t, ", backup: {}")
	writeWorkerRelease(t, ", backup: {}")

	result := c.RunInBackground("apply -f shop.yaml --yes")
	checkpoint := c.WaitForCheckpoint()
	c.CopyForCheckpoint()

	if out, err := result(); err != nil || c.LatestDeployment().Request.Checkpoint != checkpoint.ID {
		t.Errorf("error = %v, deployment = %+v, want checkpoint %d:\n%s", err, c.LatestDeployment(), checkpoint.ID, out)
	}
}

func TestNewImageWithoutBackupsSaysNothingOfCheckpoints(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	writeWorkerRelease(t, "")

	if out := clitest.MustRun(t, "apply", "-f", "shop.yaml", "--yes"); strings.Contains(out, "checkpoint") {
		t.Errorf("the plan mentions a checkpoint:\n%s", out)
	}
	if c.LatestDeployment().Request.NoCheckpoint {
		t.Error("the history says that a checkpoint is missing")
	}
}

func TestFileThatAddsABackupGetsItsCheckpoint(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	clitest.WriteRelease(t, 2, ", backup: {checkpoint: required}", "")
	result := c.RunInBackground("apply -f shop.yaml --yes")
	checkpoint := c.WaitForCheckpoint()
	c.CopyForCheckpoint()
	if out, err := result(); err != nil || c.LatestDeployment().Request.Checkpoint != checkpoint.ID {
		t.Errorf("error = %v, deployment = %+v, want checkpoint %d:\n%s", err, c.LatestDeployment(), checkpoint.ID, out)
	}
}

func TestNodeThatIsNotReadyCostsNoCheckpoint(t *testing.T) {
	for name, failsPlan := range map[string]bool{"in the plan": true, "when it is taken": false} {
		t.Run(name, func(t *testing.T) {
			c := clitest.ServeRelease(t, ", backup: {}")
			writeWorkerRelease(t, ", backup: {}")
			before := c.LatestDeployment().Number

			clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
				body, _ := io.ReadAll(r.Body)
				r.Body = io.NopCloser(bytes.NewReader(body))
				isPlan := bytes.Contains(body, []byte(`"dry":true`))
				if !strings.HasSuffix(r.URL.Path, "/checkpoints") || isPlan != failsPlan {
					return false
				}

				w.WriteHeader(http.StatusServiceUnavailable)
				io.WriteString(w, `{"error":{"code":"not_ready","message":"n1 is still catching up"}}`)
				return true
			})

			out, err := c.RunInBackground("apply -f shop.yaml --yes --timeout 3s")()
			if !errors.Is(err, api.ErrNotReady) || c.LatestDeployment().Number != before {
				t.Errorf("error = %v, deployment = %+v; want ErrNotReady and none:\n%s", err, c.LatestDeployment(), out)
			}
		})
	}
}

func TestLostResponseCostsNoCheckpoint(t *testing.T) {
	c := clitest.ServeRelease(t, ", backup: {}")
	writeWorkerRelease(t, ", backup: {}")
	before := c.LatestDeployment().Number

	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		if !strings.HasSuffix(r.URL.Path, "/checkpoints") || bytes.Contains(body, []byte(`"dry":true`)) {
			return false
		}

		w.WriteHeader(http.StatusServiceUnavailable)
		io.WriteString(w, `{"error":{"code":"outcome_unknown","message":"the leader was lost"}}`)
		return true
	})

	out, err := clitest.Run(t, "apply", "-f", "shop.yaml", "--yes")
	if !errors.Is(err, api.ErrUnknown) || c.LatestDeployment().Number != before {
		t.Errorf("error = %v, deployment = %+v; want ErrUnknown and none:\n%s", err, c.LatestDeployment(), out)
	}
}

func TestPlanWarnsThatACheckpointMayNotBeStored(t *testing.T) {
	c := clitest.ServeRelease(t, ", backup: {}")
	c.Commit(fsm.RequestStandby{Key: "data"},
		fsm.ReportBackup{Key: "data", Node: "n2", Repository: "r1", Error: "no such bucket", Failures: 1})
	clitest.WantOutput(t, "apply -f shop.yaml --dry-run", "it may not reach the repository: no such bucket")
}

func TestRequiredCheckpointNeedsAProject(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	clitest.WriteTestFile(t, "cache.yaml", `{name: cache, image: x, private: true,
  volumes: [{name: cache, target: /data, scope: cluster, backup: {checkpoint: required}}]}`)
	clitest.WantRejectedWithoutChange(t, c.FakeLeader, "apply -f cache.yaml --yes", "service cache needs a project")
	clitest.MustRun(t, "apply", "-f", "cache.yaml", "--yes", "--no-checkpoint")
}
