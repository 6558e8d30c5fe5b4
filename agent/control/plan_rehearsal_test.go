package control

import (
	"strings"
	"testing"
	"time"

	"orch/fsm"
)

// rehearse creates the rehearsal shop-r with one service, in a project that allows no previews.
func (c *previewCluster) rehearse(memoryMiB int64) {
	c.Level, c.Projects[0].Settings = fsm.DeploymentLevel, fsm.ProjectSettings{}
	c.do(fsm.PutPreview{Parent: "shop", Name: "r", Expires: 1e12, Rehearsal: true})
	c.do(fsm.PutService{Spec: previewSpec("shop-r", "db", memoryMiB)})
}

func TestIdleRehearsalStaysAwakeUntilItsMemoryIsNeeded(t *testing.T) {
	c := newPreviewCluster(t, 4096)
	c.rehearse(3072)
	c.run(2 * time.Hour)
	c.wantRunning("r-db")
	c.do(fsm.PutService{Spec: previewSpec("prod", "web", 2048)})
	c.run(time.Minute)
	c.wantRunning("prod-web")

	c.do(fsm.PutPreview{Parent: "shop", Name: "r", Expires: 2e12, Rehearsal: true}) // a renewal wakes it
	c.run(time.Minute)
	c.wantRunning("prod-web")
	if p, _ := c.Project("shop-r"); !strings.Contains(p.Preview.Sleep.NoRoom, "no room for the 3072 MiB") {
		t.Errorf("sleep = %+v, want that it has no room", p.Preview.Sleep)
	}
}

func TestRehearsalExpires(t *testing.T) {
	c := newPreviewCluster(t, 4096)
	c.rehearse(512)
	for range 2 {
		for _, a := range planPreviewRemovals(c.State, 1e12) {
			c.do(a.Command)
		}
	}
	if len(c.Projects) != 1 || len(c.Services) > 0 {
		t.Errorf("projects = %+v, services = %+v; want only the parent", c.Projects, c.Services)
	}
}

func TestOpenedBackupNeverSleepsAndYieldsOnlyToProduction(t *testing.T) {
	c := newPreviewCluster(t, 4096)
	c.Level = fsm.IntegrityLevel
	c.do(fsm.PutPreview{Parent: "shop", Name: "b", Expires: 1e12, Rehearsal: true, OpenedBackup: true})
	c.do(fsm.PutService{Spec: previewSpec("shop-b", "db", 3072)})
	c.run(time.Hour)
	if plan := planSleep(c.State, c.Stamp+(48*time.Hour).Milliseconds()); len(plan) > 0 {
		t.Errorf("plan for an idle copy = %+v, want no action", plan)
	}
	c.do(fsm.PutPreview{Parent: "shop", Name: "r", Expires: 1e12, Rehearsal: true})
	c.do(fsm.PutService{Spec: previewSpec("shop-r", "db", 3072)})
	c.run(time.Minute)
	c.wantRunning("b-db")
	c.do(fsm.PutService{Spec: previewSpec("prod", "web", 2048)})
	c.run(time.Minute)
	c.wantRunning("prod-web")
	if p, exists := c.Project("shop-b"); exists && !p.Preview.Removing {
		t.Errorf("copy = %+v, want it removed", p.Preview)
	}
}

func TestPreviewSleepsBeforeAnOpenedBackupIsRemoved(t *testing.T) {
	c := newPreviewCluster(t, 4096)
	c.Level = fsm.IntegrityLevel
	c.do(fsm.PutPreview{Parent: "shop", Name: "b", Expires: 1e12, Rehearsal: true, OpenedBackup: true})
	c.do(fsm.PutService{Spec: previewSpec("shop-b", "db", 1024)})
	c.run(time.Minute)
	c.up("p", 1024)
	c.run(time.Minute)
	c.wantRunning("b-db", "p-s0")
	c.do(fsm.PutService{Spec: previewSpec("prod", "web", 2200)})
	c.run(time.Minute)
	c.wantRunning("prod-web", "b-db")
}
