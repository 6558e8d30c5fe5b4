package export

import (
	"fmt"
	"slices"
	"testing"

	"orch/agent/storage/restic"
	"orch/fsm"
)

func TestOrdinaryRecoveryStartsItsServices(t *testing.T) {
	restart := func(c *migratedCluster) {
		sv, _ := c.Service("web")
		c.do(fsm.PutService{Spec: sv.Spec, Restart: fmt.Sprint(c.Applied)})
	}
	update := func(c *migratedCluster) {
		sv, _ := c.Service("web")
		sv.Spec.Env = map[string]string{"INDEX": fmt.Sprint(c.Applied)}
		c.do(fsm.PutService{Spec: sv.Spec})
		c.do(fsm.EndRollout{Service: "web", Revision: sv.Newest().Number + 1, Outcome: fsm.Good})
	}

	for name, change := range map[string]func(*migratedCluster){
		"a backup after the export":  func(c *migratedCluster) { c.backUp("data") },
		"an export after the backup": func(c *migratedCluster) { update(c); c.storeExport() },
		"a restart after the export": func(c *migratedCluster) { restart(c); c.backUp("data") },
		"a removal after the export": func(c *migratedCluster) {
			c.do(fsm.RemoveService{Name: "migrate"})
			c.backUp("data")
		},
		"a deployment without backups": update,
		"a deployment during the upload": func(c *migratedCluster) {
			standby := fsm.StandbyCopy{ID: c.Applied, At: c.tick().UnixMilli()}
			c.tick()
			update(c)
			c.repository.backups = slices.Insert(c.repository.backups, 0, c.snapshot("data", standby))
		},
		"more restarts than the history keeps": func(c *migratedCluster) {
			for range 12 {
				restart(c)
			}
			c.storeExport()
			c.backUp("data")
		},
		"a rollback that was canceled": func(c *migratedCluster) {
			for _, step := range c.rollbackSteps()[:3] {
				step()
			}
			c.do(fsm.BeginDataRollback{Project: "shop", To: 2, Base: 3})
			c.storeExport()
			c.backUp("data")
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newMigratedCluster(t)
			change(c)

			s, _ := c.restoreOnNewCluster()
			s.wantRunning("blog", "migrate", "web")
			if got, want := s.sourceOf("data"), c.repository.backups[0].ID; got != want {
				t.Errorf("volume data is from %s, want the newest backup %s", got, want)
			}
		})
	}
}

// The export and the last backup may each be from any step of the rollback, or from before it.
func TestRecoveryNeverRepeatsAMigrationThatWasRolledBack(t *testing.T) {
	const steps, saved, replaced, returned = 7, 3, 5, 6
	for exportStep := 0; exportStep <= steps; exportStep++ {
		for backupStep := 0; backupStep <= steps; backupStep++ {
			t.Run(fmt.Sprintf("export after %d steps, backup after %d", exportStep, backupStep), func(t *testing.T) {
				c := newMigratedCluster(t)
				for i, step := range c.rollbackSteps()[:max(exportStep, backupStep)] {
					step()
					if i+1 == backupStep {
						c.backUp("data")
					}
					if i+1 == exportStep {
						c.storeExport()
					}
				}

				s, p := c.restoreOnNewCluster()
				switch {
				case exportStep >= returned:
					s.wantRunning("blog", "web")
					want := c.goodCheckpoint()
					if backupStep >= replaced {
						want = c.repository.backups[0]
					}
					if web, _ := s.Service("web"); len(web.Spec.Before) > 0 || s.sourceOf("data") != want.ID {
						t.Errorf("restored %s with before %q, want the first version on %s",
							s.summary(), web.Spec.Before, want.ID)
					}
				case exportStep == 0 && backupStep < saved: // the repository has nothing of the rollback
					s.wantRunning("blog", "migrate", "web")
				default:
					s.wantRunning("blog")
					wantText(t, "the next steps", p.nextSteps(nil, ""),
						"Project shop is stopped, because", "rollback with data")
				}
			})
		}
	}
}

func TestProjectWithBackupsOfALaterDeploymentStaysStopped(t *testing.T) {
	c := newMigratedCluster(t)
	c.deploy(service("shop", "worker"))
	c.backUp("data")

	s := newState(t, "ffff0000", "x")
	for range 2 {
		p := c.restoreInto(s)
		s.wantRunning("blog")
		wantText(t, "the plan", p.report.Projects, "the backup of volume data is from deployment 3")
		wantText(t, "the first step", p.nextSteps(nil, "")[0], "orchctl apply -p shop -f FILE --prune")
	}

	second, _ := restore(t, exportOf(s.State))
	if slices.Contains(second.running(), "migrate") {
		t.Error("a recovery of the new cluster runs the migration")
	}

	s.do(fsm.StopService{Service: "web"}, fsm.StopService{Service: "migrate"})
	if steps := c.restoreInto(s).mismatchSteps(); len(steps) > 0 {
		t.Errorf("steps after the user has started the project = %+v, want none", steps)
	}
}

func TestRollbackThatOnlyItsCheckpointShows(t *testing.T) {
	c := newMigratedCluster(t)
	c.rollBack()

	s, p := c.restoreOnNewCluster()
	s.wantRunning("blog")
	wantText(t, "the next steps", p.nextSteps(nil, ""), "deployment 3, a rollback", "volume restore data --from ID")
	if saved := c.repository.checkpoints[0]; p.report.At.Before(saved.At) {
		t.Errorf("the plan's time is %s, which hides the checkpoint of %s from the restore", p.report.At, saved.At)
	}
}

func TestRolledBackVolumeWithoutItsCheckpointStaysStopped(t *testing.T) {
	c := newMigratedCluster(t)
	c.rollBack()
	c.storeExport()
	c.repository.checkpoints = nil

	s, p := c.restoreOnNewCluster()
	s.wantRunning("blog")
	wantText(t, "the plan", p.report.Projects, "volume data was rolled back, and has only backups from before that")
}

func TestRepositoryOfAnEarlierRelease(t *testing.T) {
	c := newMigratedCluster(t)
	c.repository.Projects = mapSlice(c.repository.Projects, func(p *exportedProject) {
		p.Deployment = exportedDeployment{}
	})
	c.backUp("data")
	s, _ := c.restoreOnNewCluster()
	s.wantRunning("blog", "migrate", "web")

	c.rollBack()
	c.backUp("data")
	s, _ = c.restoreOnNewCluster()
	s.wantRunning("blog") // only the export is of that release

	dropDeployment := func(b *restic.Snapshot) { b.Deployment, b.DeploymentIndex = 0, 0 }
	c.repository.backups = mapSlice(c.repository.backups, dropDeployment)
	c.repository.checkpoints = mapSlice(c.repository.checkpoints, dropDeployment)
	s, _ = c.restoreOnNewCluster()
	s.wantRunning("blog", "migrate", "web")
}
