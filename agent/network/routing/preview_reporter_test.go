package routing

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

const project, service = "shop-a", "shop-a-web"

// previewCluster is a real state machine whose leader can be lost, and whose log reaches the node late.
type previewCluster struct {
	*PreviewReporter
	t     *testing.T
	store *fsm.Store

	mu         sync.Mutex
	leaderless bool
	uses       int
}

func startPreviewCluster(t *testing.T) *previewCluster {
	c := &previewCluster{t: t, store: fsm.NewStore()}
	spec := appspec.Spec{Name: service, Project: project, Private: true, Scale: appspec.Scale{Max: 1}, Resources: appspec.Resources{MemoryMiB: 64},
		Separated: appspec.Separated{Services: map[string]string{"web": service}}}.WithDefaults()
	c.commit(fsm.InitCluster{ClusterID: "c", Level: fsm.ProjectLevel}, fsm.PutNode{Node: fsm.Node{ID: "n1", Addr: "10.0.0.1", RaftAddr: "10.0.0.1:7481", APIAddr: "10.0.0.1:7480"}},
		fsm.PutProject{Name: "shop", Isolated: true, Settings: fsm.ProjectSettings{Previews: fsm.PreviewSettings{Domain: "preview.example"}}},
		fsm.PutPreview{Parent: "shop", Name: "a", Expires: 1e15}, fsm.PutService{Spec: spec}, fsm.EndRollout{Service: service, Revision: 1, Outcome: fsm.Good})
	c.PreviewReporter = NewPreviewReporter(PreviewConfig{Node: "n1", View: c.store.View, Subscribe: c.store.Subscribe, Propose: c.propose, Logger: slog.New(slog.DiscardHandler)})
	go c.Run(t.Context())
	time.Sleep(time.Second)
	return c
}

func (c *previewCluster) commit(commands ...fsm.Command) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, command := range commands {
		data, err := fsm.Encode(time.Now().UnixMilli(), command)
		if err == nil {
			err, _ = c.store.Apply(c.store.View().Applied+1, 1, data).(error)
		}
		if err != nil {
			c.t.Errorf("%T: %v", command, err)
		}
	}
}

func (c *previewCluster) propose(_ context.Context, command fsm.Command) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.leaderless {
		return nil, errors.New("no leader")
	}
	c.uses++
	time.AfterFunc(50*time.Millisecond, func() { c.commit(command) })
	return nil, nil
}

func (c *previewCluster) setLeaderless(lost bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaderless = lost
}

func (c *previewCluster) sleep() {
	p, _ := c.store.View().Project(project)
	c.commit(fsm.SleepPreview{Project: project, LastUsed: p.Preview.Sleep.LastUsed})
}

func (c *previewCluster) after(d time.Duration, wantUses int, wantAsleep bool) {
	c.t.Helper()
	time.Sleep(d)
	c.mu.Lock()
	defer c.mu.Unlock()
	if p, _ := c.store.View().Project(project); c.uses != wantUses || p.Preview.Sleep.Asleep != wantAsleep {
		c.t.Fatalf("%d reports and asleep=%t, want %d and %t", c.uses, p.Preview.Sleep.Asleep, wantUses, wantAsleep)
	}
}

func TestManyRequestsWakeWithOneReport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startPreviewCluster(t)
		c.sleep()
		for range 50 {
			defer c.Use(project)()
			time.Sleep(time.Millisecond)
		}
		c.after(10*time.Second, 1, false)
	})
}

func TestLongUseIsReportedAtABoundedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startPreviewCluster(t)
		end := c.Use(project)
		c.after(61*time.Second, 4, false)
		end()
		c.after(time.Hour, 5, false) // the last one covers its end
		c.sleep()
		c.after(time.Hour, 5, true)
	})
}

func TestUseWhileFallingAsleepWakesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startPreviewCluster(t)
		defer c.Use(project)()
		c.after(time.Second, 1, false)
		c.sleep()
		c.after(100*time.Millisecond, 2, false)
	})
}

func TestReportOutlastsAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startPreviewCluster(t)
		c.sleep()
		c.setLeaderless(true)
		c.Use(project)()
		c.after(30*time.Second, 0, true)
		c.setLeaderless(false)
		c.after(500*time.Millisecond, 1, false)
	})
}

func TestWakeWaitsForTheContainerOrARefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startPreviewCluster(t)
		c.sleep()
		time.AfterFunc(time.Second, func() { c.commit(fsm.SetPreviewRoom{Project: project, NoRoom: "no room for web"}) })
		if _, err := c.Wake(t.Context(), service); err == nil || !strings.Contains(err.Error(), "no room for web") {
			t.Errorf("Wake = %v, want the reason", err)
		}
		c.commit(fsm.SetPreviewRoom{Project: project})
		began := time.Now()
		time.AfterFunc(time.Second, func() {
			c.commit(fsm.Place{Service: service, Number: 1, Node: "n1", Port: 8000}, fsm.Observe{Service: service, Number: 1, Generation: 1, Node: "n1", Phase: fsm.Running})
			time.Sleep(time.Second)
			c.commit(fsm.SetStatus{Row: c.store.View().Containers[0].Row(), Status: true})
		})
		if _, err := c.Wake(t.Context(), service); err != nil || time.Since(began) != 2*time.Second {
			t.Errorf("Wake = %v after %s, want success when the container is healthy", err, time.Since(began))
		}
	})
}
