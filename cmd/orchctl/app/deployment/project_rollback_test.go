package deployment_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"unicode/utf8"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

const (
	rollbackWithData = "rollback -p shop --with-data --to 1"
	undoWithData     = "orchctl rollback -p shop --with-data --to 2"
)

// deployedShop has project shop. Deployment 1 has db, and deployment 2 changes its image and adds web. The
// checkpoint between them has yet to be stored.
type deployedShop struct{ *clitest.VolumeCluster }

func serveDeployedShop(t *testing.T) deployedShop {
	c := deployedShop{clitest.NewVolumeCluster(t)}
	db := appspec.Spec{Name: "db", Image: "db:1", Project: "shop", Private: true, Volumes: []appspec.Volume{
		{Name: "db-data", Target: "/data", Scope: appspec.ScopeCluster, Backup: &appspec.Backup{}}}}.WithDefaults()
	c.Commit(fsm.SetBackupRepository{Repository: fsm.BackupRepository{ID: "r1", Location: "/r", Password: "sealed"}},
		fsm.PutService{Spec: db})
	c.Start("db", 1, "n2")
	c.endRollouts(fsm.Good, "db")
	c.RemoveContainers("db")
	c.Commit(fsm.BeginCheckpoint{Project: "shop", Request: "a", Volumes: []string{"db-data"}, Timeout: 1e12})
	second := &fsm.DeploymentRequest{ID: "b", Command: fsm.CommandApply, Commit: "4f1c4f1",
		Why: "a reason that is too long for the table", Checkpoint: c.View().Applied}
	c.copyVolume()
	db.Image = "db:2"
	web := appspec.Spec{Name: "web", Image: "web:1", Project: "shop", Private: true}.WithDefaults()
	c.Commit(fsm.PutService{Spec: db, Deployment: second, By: "alice"}, fsm.PutService{Spec: web, Deployment: second})
	c.endRollouts(fsm.Good, "db", "web")
	return c
}

func (c deployedShop) history() fsm.ProjectHistory { return c.View().History("shop") }

func (c deployedShop) endRollouts(outcome fsm.Outcome, services ...string) {
	for _, name := range services {
		c.Commit(fsm.EndRollout{Service: name, Revision: clitest.NewestOf(c.FakeLeader, name).Number, Outcome: outcome})
	}
}

func (c deployedShop) copyVolume() {
	c.Commit(fsm.BeginStandby{Key: "db-data", Seen: c.View().Applied, To: "n3", ForCheckpoint: true})
	b, _ := c.View().BackupRecord("db-data")
	c.Commit(fsm.ReportStandby{ID: b.Run.ID, Node: "n3", Copied: true}, fsm.FreezeStandby{ID: b.Run.ID, Deadline: 1e9},
		fsm.ConfirmStandby{ID: b.Run.ID, Node: "n2"}, fsm.FinishStandby{ID: b.Run.ID, Node: "n3", Bytes: []int64{1}})
}

func (c deployedShop) storeCheckpoint() {
	list := c.history().Checkpoints
	c.Commit(fsm.ReportCheckpoint{Project: "shop", ID: list[len(list)-1].ID, Key: "db-data", Node: "n3", Backup: "ab",
		Series: 1})
}

// advance stops or starts services, and ends the phase of the rollback, as the leader does.
func (c deployedShop) advance(failure string, services ...string) {
	r := c.history().Rollback
	for _, name := range services {
		c.Commit(fsm.StopService{Service: name, Stopped: r.Phase == fsm.RollbackStopping, Rollback: r.Index})
	}
	c.Commit(fsm.AdvanceDataRollback{Project: "shop", Index: r.Index, Failure: failure})
}

// finishRollback takes a rollback with data from its first phase to its end.
func (c deployedShop) finishRollback() {
	c.advance("", "web", "db")
	c.copyVolume()
	c.storeCheckpoint()
	c.advance("")
	record, _ := c.View().Volume("db-data")
	from := fsm.RestoreSource{Key: "db-data", Backup: "ab"}
	c.Commit(fsm.BeginRestore{Request: "c", Node: "n2", Rollback: c.history().Rollback.Index,
		Volumes: []fsm.RestoredVolume{{Key: "db-data", Epoch: record.Epoch, From: from}}})
	r, _ := c.View().RestoreOf("db-data")
	c.Commit(fsm.ReportRestore{ID: r.ID, Node: "n2"}, fsm.FreezeRestore{ID: r.ID},
		fsm.FinishRestore{ID: r.ID, Node: "n2"})
	c.advance("")
	c.advance("", "db")
}

// observeWaits makes the services' containers appear in a phase. It returns a function that blocks until orchctl
// polls a path again. The first poll of the deployments is answered as by a node that has restarted.
func observeWaits(t *testing.T, phase fsm.Phase, services ...string) (waitForPoll func(path string)) {
	var o api.Overview
	for _, name := range services {
		row := api.Row{}
		row.Service, row.Phase = name, phase
		o.Containers = append(o.Containers, row)
	}
	overview, _ := json.Marshal(o)
	polls := make(chan string)
	var restarted atomic.Bool
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/deployments") && !restarted.Swap(true) {
			return clitest.RespondAt(r.URL.Path, "[]")(w, r)
		}
		select {
		case polls <- r.URL.Path:
		default:
		}
		return clitest.RespondAt("/v1/overview", string(overview))(w, r)
	})
	return func(path string) {
		for !strings.Contains(<-polls, path) {
		}
	}
}

func TestProjectHistory(t *testing.T) {
	c := serveDeployedShop(t)
	name := fsm.CheckpointName(c.history().Checkpoints[0].ID)
	clitest.WantOutput(t, "history -p shop", "alice apply: 4f1c4f1 a reason", "… db,web good no "+name+" uploading",
		"deployment 2: db 1 -> 2, web added (tag 1); what: apply: 4f1c4f1 a reason that is too long for the table")
	c.storeCheckpoint()
	clitest.WantOutput(t, "history -p shop -o wide", "for the table db,web good no "+name+" current 1 ",
		"db good no - code and data")
	clitest.MustRun(t, "restart", "db", "web")
	clitest.MustRun(t, "rollback", "db", "web", "--why", "slow")
	clitest.WantOutput(t, "history -p shop", "rollback: slow db,web", "restart: by hand db,web")
	var list []api.DeploymentInfo
	if err := json.Unmarshal([]byte(clitest.MustRun(t, "history", "-p", "shop", "-o", "json")), &list); len(list) != 4 {
		t.Errorf("deployments = %+v, %v; want one for each command", list, err)
	}
}

func TestNewImageMayHaveMigratedWithoutCheckpoint(t *testing.T) {
	c := serveDeployedShop(t)

	web := clitest.NewestOf(c.FakeLeader, "web").Spec
	web.Image = "web:2"
	c.Commit(fsm.PutService{Spec: web, Deployment: &fsm.DeploymentRequest{ID: "c", Command: fsm.CommandApply}})
	c.Start("web", 1, "n2")
	c.endRollouts(fsm.Good, "web")

	clitest.WantOutput(t, "history -p shop", "web good maybe - current", "db good no - ")
}

func TestHistoriesFitATerminal(t *testing.T) {
	serveDeployedShop(t).storeCheckpoint()
	why := strings.Repeat("größer ", 20) + "end"
	clitest.MustRun(t, "restart", "db", "web")
	clitest.MustRun(t, "rollback", "-p", "shop", "--to", "1", "--yes", "--why", why)
	clitest.MustRun(t, "restart", "db", "--why", why)

	for _, command := range []string{"history -p shop", "history db"} {
		clitest.WantOutput(t, command, why, "…")
		for line := range strings.SplitSeq(clitest.MustRun(t, strings.Fields(command)...), "\n") {
			if utf8.RuneCountInString(line) > 120 {
				t.Errorf("%s prints a line of over 120 columns: %s", command, line)
			}
		}
	}
}

func TestRemovalIsOneLineInTheHistory(t *testing.T) {
	for command, line := range map[string]string{"down -p shop --yes": "down", "service rm db web": "service rm"} {
		t.Run(line, func(t *testing.T) {
			serveDeployedShop(t).storeCheckpoint()
			clitest.MustRun(t, strings.Fields(command)...)
			clitest.WantOutput(t, "history -p shop", line+" -db,-web good no - none 2 ", "none: it only removed services",
				"none: service db was removed since")
			clitest.WantRejected(t, "rollback -p shop --to 3 --yes", "because it is a '"+line+"'")
			clitest.WantRejected(t, rollbackWithData, "no service would run", "orchctl volume restore db-data --from cp-",
				"'orchctl down -p shop', and 'orchctl volume restore VOLUME -p shop --from cp-", "a last resort")
		})
	}
}

func TestSecondRollbackBeginsWithAWarning(t *testing.T) {
	c := serveDeployedShop(t)
	clitest.MustRun(t, "rollback", "-p", "shop", "--yes")
	c.endRollouts(fsm.Good, "db")
	clitest.WantOutput(t, "rollback -p shop --yes",
		"(from --project) warning: deployment 2 was rolled back by deployment 3")
}

func TestUndoThatHasLeftTheHistorySaysHowToReadItsData(t *testing.T) {
	c := serveDeployedShop(t)
	c.storeCheckpoint()
	c.Commit(fsm.BeginDataRollback{Project: "shop", To: 1, Base: 2})
	c.finishRollback()
	setAside := fsm.CheckpointName(c.history().Latest().Request.Checkpoint)
	c.endRollouts(fsm.Good, "db")
	undo := strings.TrimPrefix(undoWithData, "orchctl ")
	db := clitest.NewestOf(c.FakeLeader, "db").Spec
	for version := range 9 {
		db.Image = fmt.Sprint("db:1.", version)
		c.Commit(fsm.PutService{Spec: db})
		c.endRollouts(fsm.Good, "db")
	}
	clitest.WantRejected(t, undo, "has no deployment 2", "orchctl backup open -p shop --from "+setAside)
	if out := clitest.MustRun(t, "history", "-p", "shop", "-o", "json"); strings.Contains(out, `"undo"`) {
		t.Errorf("the history still offers the undo:\n%s", out)
	}
}

func TestProjectRollback(t *testing.T) {
	c := serveDeployedShop(t)
	clitest.WantRejectedWithoutChange(t, c.FakeLeader, "rollback -p shop", "pass --yes")
	c.Commit(fsm.LockProject{Project: "shop", ID: "other"})
	clitest.WantRejectedWithoutChange(t, c.FakeLeader, "rollback -p shop --yes --lock-timeout 0", "within --lock-timeout")
	c.Commit(fsm.UnlockProject{Project: "shop", ID: "other"})

	clitest.WantOutput(t, "rollback -p shop --yes", "returns to deployment 1", "image: db:2 -> db:1", "service web stops",
		"warning: service db: its image may have changed", "the result: see 'orchctl history -p shop'")
	clitest.WantOutput(t, "history -p shop", "rollback to 1 db,-web")
	clitest.WantOutput(t, "rollback -p shop", "nothing changed: project shop already has the revisions of deployment 1")
	clitest.WantRejected(t, "rollback -p shop --wait 300ms", "--wait 300ms")
	c.endRollouts(fsm.Failed, "db")
	clitest.WantRejected(t, "rollback -p shop --to 1 --yes --wait 1m", "service db: revision 3 failed")
	if locks := c.View().ApplyLocks; len(locks) > 0 {
		t.Errorf("locks = %+v, want none", locks)
	}
}

func TestProjectRollbackRefusals(t *testing.T) {
	l := clitest.WithBlog(t, fsm.DeploymentLevel-1)
	for args, want := range map[string]string{
		"history":                                      "no project was chosen",
		"rollback --yes":                               "no project was chosen",
		"history -p blog":                              "orchctl upgrade --finish",
		"rollback -p blog --yes":                       "orchctl upgrade --finish",
		"rollback -p blog --with-data --to 1":          "orchctl upgrade --finish",
		"rollback -p blog --with-data":                 "needs --to",
		"rollback -p blog --volume db_data":            "needs --with-data",
		"rollback db --with-data --to 1":               "for a whole project",
		"rollback db --lock-timeout 1m":                "for a whole project",
		"rollback -p blog --with-data --to 1 --wait 0": "always waits",
	} {
		clitest.WantRejectedWithoutChange(t, l, args, want)
	}
}

func TestRollbackWithData(t *testing.T) {
	for _, phase := range []fsm.Phase{api.PhaseCompleted, api.PhaseFailed} {
		t.Run(string(phase), func(t *testing.T) {
			c := serveDeployedShop(t)
			waitForPoll := observeWaits(t, phase, "db")
			result := c.RunInBackground(rollbackWithData + " --volume db_data --yes")
			waitForPoll("/checkpoints/")
			c.storeCheckpoint()
			waitForPoll("/deployments")
			if locks := c.View().ApplyLocks; len(locks) > 0 {
				t.Errorf("locks = %+v, want none while it waits", locks)
			}
			c.finishRollback()
			out, err := result()
			clitest.WantText(t, out, "volume db-data returns to checkpoint cp-", "the writes since then are set aside")
			if phase == api.PhaseFailed {
				clitest.WantError(t, err, "service db has no healthy container", "'"+undoWithData+"' undoes")
			} else if !strings.Contains(out, "'orchctl backup open -p shop --from cp-") {
				t.Errorf("output = %q, %v; want the command that opens what was set aside", out, err)
			} else if err != nil || !strings.HasSuffix(out, "'"+undoWithData+"' undoes this rollback\n") {
				t.Errorf("error = %v, want success and the undo at the end of:\n%s", err, out)
			}
			c.Commit(fsm.LockProject{Project: "shop", ID: "other"})
			if repeat := rollbackWithData + " --lock-timeout 0"; phase == api.PhaseFailed {
				clitest.WantRejected(t, repeat, "service db has no healthy container", undoWithData)
			} else {
				clitest.WantOutput(t, repeat, "nothing changed", undoWithData)
			}
			clitest.WantOutput(t, "history -p shop", "rollback to 1 with data db,-web")
		})
	}
}

func TestRollbackWithDataSucceedsOnlyOnceItIsExported(t *testing.T) {
	c := serveDeployedShop(t)
	repository := *c.View().BackupRepository
	exporting := repository
	exporting.Export = true
	c.Commit(fsm.SetBackupRepository{Repository: exporting, Replaces: repository})
	c.storeCheckpoint()
	c.Commit(fsm.BeginDataRollback{Project: "shop", To: 1, Base: 2})
	c.finishRollback()
	c.endRollouts(fsm.Good, "db")

	export := func(report fsm.ReportExport) (string, error) {
		result := c.RunInBackground(rollbackWithData)
		testutil.WaitFor(t, "orchctl has requested an export", func() bool { return c.View().Export.Pending() })
		report.Node, report.Repository = "n1", "r1"
		report.Index, report.At = c.View().Applied, c.View().Stamp
		c.Commit(report)
		return result()
	}

	_, err := export(fsm.ReportExport{Error: "the bucket is gone"})
	clitest.WantError(t, err, "export with its specs is not stored: the bucket is gone",
		"repeat this command", undoWithData)

	if out, err := export(fsm.ReportExport{ID: "e1"}); err != nil {
		t.Errorf("the repeat returned %v, want success:\n%s", err, out)
	}

	c.Commit(fsm.ReportExport{Node: "n1", Repository: "r1", Index: c.View().Applied, Error: "a later failure"})
	clitest.WantOutput(t, rollbackWithData, "nothing changed")
	if got := len(c.history().Deployments); got != 3 {
		t.Errorf("the project has %d deployments, want 3", got)
	}
}

func TestUnfinishedRollbackWithData(t *testing.T) {
	begin := func(t *testing.T) (deployedShop, func(string)) {
		c := serveDeployedShop(t)
		c.storeCheckpoint()
		c.Commit(fsm.BeginDataRollback{Project: "shop", To: 1, Base: 2})
		return c, observeWaits(t, api.PhaseCompleted, "db", "web")
	}
	t.Run("refuses other commands", func(t *testing.T) {
		c, _ := begin(t)
		t.Setenv("ORCH_ADDR", "./n1.sock")
		clitest.WantOutput(t, "history -p shop", "deployment 3: stopping db, web")
		for _, command := range []string{"start", "stop", "restart", "rollback", "down"} {
			_, err := clitest.Run(t, command, "-p", "shop", "--yes")
			text := fmt.Sprint(err)
			if !strings.Contains(text, "is being rolled back") || strings.Contains(text, "timed out") {
				t.Errorf("%s: error = %v, want a refusal", command, err)
			}
		}
		clitest.WantRejectedWithoutChange(t, c.FakeLeader, rollbackWithData+" --wait 1s", "timed out")
	})
	t.Run("is given up", func(t *testing.T) {
		c, waitForPoll := begin(t)
		result := c.RunInBackground(rollbackWithData)
		waitForPoll("/deployments")
		c.advance("node n2 is down")
		c.advance("")
		_, err := result()
		clitest.WantError(t, err, "given up: node n2 is down; the data are unchanged")
	})
	t.Run("is canceled", func(t *testing.T) {
		c, waitForPoll := begin(t)
		undo := strings.TrimPrefix(undoWithData, "orchctl ")
		result := c.RunInBackground(undo + " --yes")
		waitForPoll("/deployments")
		c.advance("")
		if out, err := result(); err != nil || !strings.HasSuffix(out, "has ended, and its data are unchanged\n") {
			t.Errorf("error = %v, want that it has ended:\n%s", err, out)
		}
		clitest.WantOutput(t, undo, "nothing changed")
	})
}

func TestReplacedRollbackWithDataFails(t *testing.T) {
	c := serveDeployedShop(t)
	c.storeCheckpoint()
	clitest.InterceptRequests(t, clitest.RespondAt("/v1/projects/shop/deployments", `[{"number":4,"outcome":"good"}]`))
	clitest.WantRejected(t, rollbackWithData+" --yes", "deployment 4 has replaced the rollback")
}

func TestFailedRestartSaysWhatStayedInTheData(t *testing.T) {
	serveDeployedShop(t)
	clitest.InterceptRequests(t, clitest.RespondAt("/v1/projects/shop/deployments", `[{"data_advice":"deployment 3 ran a migration"}]`))
	clitest.WantRejected(t, "restart db --wait 200ms", "deployment 3 ran a migration")
	clitest.WantOutput(t, "history -p shop", "deployment 3 ran a migration")
}
