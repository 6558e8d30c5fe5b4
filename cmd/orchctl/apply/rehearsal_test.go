package apply_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// rehearsalCluster has the project shop, whose next release changes web and its migration, but not db.
// The test acts as the leader and the nodes.
type rehearsalCluster struct {
	*clitest.VolumeCluster
	project        string // of the rehearsal
	stdout, stderr bytes.Buffer
	interrupt      func()
	result         func() error
	ended          <-chan struct{}
}

func writeRehearsedRelease(t *testing.T, version int) {
	clitest.WriteTestFile(t, "shop.yaml", fmt.Sprintf(`{name: db, project: shop, image: 'db:1', private: true}
---
{name: web, project: shop, image: 'app:%d', before: [migrate]}`, version))
}

func serveRehearsals(t *testing.T) *rehearsalCluster {
	c := &rehearsalCluster{VolumeCluster: clitest.NewVolumeCluster(t)}
	writeRehearsedRelease(t, 1)
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	c.Start("db", 1, "n1")
	c.EndRollouts(fsm.Good, "db", "web")
	writeRehearsedRelease(t, 2)
	return c
}

// begin starts an apply, and returns once it has started the copy of db.
func (c *rehearsalCluster) begin(flags string) {
	c.T.Helper()
	ctx, cancel := context.WithCancel(c.T.Context())
	ended := make(chan struct{})
	var err error
	go func() {
		defer close(ended)
		err = clitest.Execute(ctx, strings.Fields("apply -f shop.yaml "+flags), &c.stdout, &c.stderr)
	}()
	c.interrupt, c.ended, c.result = cancel, ended, func() error { <-ended; return err }
	c.T.Cleanup(func() { cancel(); <-ended })
	c.await("the rehearsal", func(v *fsm.State) bool {
		i := slices.IndexFunc(v.Projects, func(p fsm.Project) bool { return p.Preview.Rehearsal })
		if i >= 0 {
			c.project = v.Projects[i].Name
		}
		return i >= 0
	})
	c.awaitStart("db")
}

// await fails if the command ends before the state meets a condition.
func (c *rehearsalCluster) await(what string, condition func(*fsm.State) bool) {
	c.T.Helper()
	changes, unsubscribe := c.Subscribe()
	defer unsubscribe()
	for !condition(c.View()) {
		select {
		case <-changes:
		case <-c.ended:
			if !condition(c.View()) {
				c.T.Fatalf("apply has ended before %s: %v\n%s%s", what, c.result(), &c.stdout, &c.stderr)
			}
		}
	}
}

func (c *rehearsalCluster) awaitStart(name string) {
	c.T.Helper()
	c.await("the start of "+name, func(v *fsm.State) bool {
		sv, ok := v.Service(c.project + "-" + name)
		return ok && !sv.Stopped
	})
}

// makeHealthy gives a service of the rehearsal a healthy container, and finishes its rollout.
func (c *rehearsalCluster) makeHealthy(name string) {
	c.T.Helper()
	service := c.project + "-" + name
	c.Start(service, 1, "n1")
	c.Commit(fsm.SetStatus{Row: c.Row(service, 1).Row(), Status: true})
	c.EndRollouts(fsm.Good, service)
}

// migrate runs the rehearsal up to the end of web's before command.
func (c *rehearsalCluster) migrate() {
	c.T.Helper()
	c.makeHealthy("db")
	c.awaitStart("web")
	web := c.project + "-web"
	c.Commit(fsm.BeginTask{Service: web, Build: 1, Node: "n1"},
		fsm.EndTask{Service: web, Build: 1, Attempt: 1, Node: "n1", Good: true})
}

// finish waits until the command removes the rehearsal, and returns its error.
func (c *rehearsalCluster) finish() error {
	c.T.Helper()
	c.await("the removal", func(v *fsm.State) bool { p, _ := v.Project(c.project); return p.Preview.Removing })
	return c.result()
}

// hideRemovals makes a rehearsal seem gone as soon as its removal has begun.
func (c *rehearsalCluster) hideRemovals() {
	clitest.InterceptRequests(c.T, clitest.RespondAt("/v1/previews", "[]"))
}

func (c *rehearsalCluster) wantWeb(image string) {
	c.T.Helper()
	if got := clitest.NewestOf(c.FakeLeader, "web").Spec.Image; got != image {
		c.T.Errorf("the project's web has image %s, want %s", got, image)
	}
}

func TestRehearseFirstDeploysAfterTheRehearsal(t *testing.T) {
	c := serveRehearsals(t)
	c.hideRemovals()
	c.begin("--rehearse-first --yes")
	if web, _ := c.View().Service(c.project + "-web"); !web.Stopped {
		t.Error("web was started before the database that it would find running is healthy")
	}
	clitest.WantRejected(t, "apply -f shop.yaml --yes --lock-timeout 0", "--lock-timeout")
	c.migrate()
	c.wantWeb("app:1")
	c.makeHealthy("web")
	if err := c.finish(); err != nil {
		t.Fatal(err)
	}
	c.wantWeb("app:2")
	clitest.WantText(t, c.stdout.String(), "the before command of web took 1s", "the rehearsal succeeded", "web applied")
}

func TestRehearseChangesNothingAndPrintsOnlyJSON(t *testing.T) {
	c := serveRehearsals(t)
	c.hideRemovals()
	c.begin("--rehearse -o json")
	writeRehearsedRelease(t, 1)
	clitest.WantOutput(t, "apply -f shop.yaml --lock-timeout 0", "nothing changes")
	c.migrate()
	c.makeHealthy("web")
	if err := c.finish(); err != nil {
		t.Fatal(err)
	}
	var plans []struct {
		Applied   bool
		Rehearsal struct {
			Project   string
			Succeeded bool
		}
	}
	if err := json.Unmarshal(c.stdout.Bytes(), &plans); err != nil || len(plans) != 2 || plans[1].Applied {
		t.Fatalf("stdout = %s (%v), want two plans that are not applied", &c.stdout, err)
	}
	if got := plans[0].Rehearsal; got.Project != c.project || !got.Succeeded {
		t.Errorf("rehearsal = %+v, want the success of %s", got, c.project)
	}
	c.wantWeb("app:1")
	clitest.WantText(t, c.stderr.String(), "the before command of web took 1s")
}

func TestNothingIsDeployedAfterAnUnsuccessfulRehearsal(t *testing.T) {
	for name, test := range map[string]struct {
		end  func(*rehearsalCluster)
		want string
	}{
		"failed": {func(c *rehearsalCluster) { c.EndRollouts(fsm.Failed, c.project+"-web") }, "has no network"},
		"Ctrl-C": {func(c *rehearsalCluster) { c.interrupt() }, "the rehearsal was interrupted"},
		"up between two crashes": {func(c *rehearsalCluster) {
			db := c.project + "-db"
			row := c.Row(db, 1)
			c.Commit(fsm.Relaunch{Row: row.Row(), Node: "n1", Port: row.Port, Failures: 3})
			c.Commit(fsm.Observe{Node: "n1", Service: db, Number: 1, Generation: 2, Phase: fsm.Running})
			c.Commit(fsm.SetStatus{Row: c.Row(db, 1).Row(), Status: true})
			c.makeHealthy("web")
		}, "service db is crashing"},
		"pushed": {func(c *rehearsalCluster) {
			c.Commit(fsm.KeepImage{Key: "1:newer", Name: "app:2"})
			c.makeHealthy("web")
		}, "was pushed again"},
	} {
		t.Run(name, func(t *testing.T) {
			c := serveRehearsals(t)
			c.Commit(fsm.KeepImage{Key: "1:rehearsed", Name: "app:2"})
			c.hideRemovals()
			c.begin("--rehearse-first --yes --atomic")
			c.migrate()
			test.end(c)
			clitest.WantError(t, c.finish(), test.want, "project shop was not changed")
			c.wantWeb("app:1")
		})
	}
}

func TestKeptRehearsalStaysAndIsCalledOne(t *testing.T) {
	c := serveRehearsals(t)
	c.begin("--rehearse --keep")
	c.migrate()
	c.EndRollouts(fsm.Failed, c.project+"-web")
	clitest.WantError(t, c.result(), "the rehearsal has failed")
	if p, _ := c.View().Project(c.project); p.Preview.Removing || p.Preview.Expires != 3_600_000 {
		t.Errorf("the rehearsal = %+v, want it to stay for an hour", p.Preview)
	}
	remove := "preview rm " + strings.TrimPrefix(c.project, "shop-") + " -p shop"
	clitest.WantText(t, c.stderr.String(), remove)
	clitest.WantOutput(t, "project ls", "rehearsal of shop")
	clitest.WantRejected(t, "project rm --yes "+c.project, "is a rehearsal", remove)
	clitest.WantRejected(t, "down --yes -p "+c.project, "is a rehearsal", remove)
	clitest.WriteTestFile(t, "compose.yaml", "services: {web: {image: app}}")
	clitest.WantRejected(t, "apply --yes -p "+c.project, "is a rehearsal, which cannot be updated")
	clitest.WantOutput(t, remove+" --yes --wait 0", "is being removed")
}

func TestRefusedRehearsalLeavesNothing(t *testing.T) {
	c := serveRehearsals(t)
	c.hideRemovals()
	clitest.WriteTestFile(t, "new.yaml", "{name: blog, project: blog, image: blog, private: true}")
	clitest.WriteTestFile(t, "none.yaml", "{name: blog, image: blog, private: true}")
	for line, want := range map[string]string{
		"-f shop.yaml --keep":               "add --rehearse",
		"-f shop.yaml --rehearse --dry-run": "dry-run",
		"-f shop.yaml --rehearse-first":     "--yes",
		"-f new.yaml --rehearse":            "project blog is new",
		"-f none.yaml --rehearse":           "copies one project",
	} {
		clitest.WantRejected(t, "apply "+line, want)
	}
	writeRehearsedRelease(t, 1)
	clitest.WantOutput(t, "apply -f shop.yaml --rehearse --keep", "there is nothing to rehearse")
	for _, p := range c.View().Projects {
		if p.Name != "shop" && !p.Preview.Removing {
			t.Errorf("project %s is left", p.Name)
		}
	}
	c.wantWeb("app:1")
}

func TestRehearsalNeedsNewerNodes(t *testing.T) {
	clitest.WithBlog(t, fsm.DeploymentLevel-1)
	clitest.WantRejected(t, "apply -f blog.yaml --rehearse-first --force --yes", "upgrade all nodes")
}

func TestRehearseAnnouncesNoCheckpoint(t *testing.T) {
	clitest.ServeRelease(t, ", backup: {}")
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/data") {
			return clitest.RespondWithTimeout(w, r)
		}
		return clitest.RespondAt("/v1/previews", "[]")(w, r)
	})
	for flag, want := range map[string]bool{"--rehearse": false, "--rehearse-first": true} {
		out, err := clitest.Run(t, "apply", "-f", "shop.yaml", "--yes", flag)
		clitest.WantError(t, err, "copy the data of project shop", "nothing was rehearsed")
		if strings.Contains(out, "checkpoint:") != want {
			t.Errorf("%s: want a checkpoint in the plan: %t\n%s", flag, want, out)
		}
	}
}

func TestRehearsalRunsTheImagesOfAnotherProject(t *testing.T) {
	s := serveStages(t)
	s.release("c0ffee1", "1:aaa")
	ctx, interrupt := context.WithCancel(t.Context())
	var command sync.WaitGroup
	var out bytes.Buffer
	command.Go(func() {
		defer interrupt()
		fmt.Fprintln(&out, clitest.Execute(ctx, strings.Fields(promote+" --rehearse-first"), &out, &out))
	})
	changes, unsubscribe := s.Subscribe()
	defer unsubscribe()
	key := ""
	for key == "" && ctx.Err() == nil {
		select {
		case <-changes:
		case <-ctx.Done():
		}
		for _, sv := range s.View().Services {
			if s.View().IsRehearsal(sv.Spec.Project) {
				key = sv.Newest().ImageKey()
			}
		}
	}
	interrupt()
	command.Wait()
	if _, named := s.View().ProjectImage("live", "app"); key != "1:aaa" || named {
		t.Errorf("the rehearsal ran %q, want 1:aaa; the project has named it: %t\n%s", key, named, &out)
	}
}
