package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

func newestOf(l *fakeLeader, service string) fsm.Revision {
	sv, _ := l.View().Service(service)
	return sv.Newest()
}

func propose(t *testing.T, l *fakeLeader, c fsm.Command) {
	t.Helper()
	if _, err := l.ProposeHere(t.Context(), c); err != nil {
		t.Fatal(err)
	}
}

// applyGood applies a spec of the service db, and ends its rollout.
func applyGood(t *testing.T, l *fakeLeader, keys string) {
	t.Helper()
	l.key = make([]byte, 32)
	writeTestFile(t, "db.yaml", "name: db\nimage: db\n"+keys+"\n")
	mustRun(t, "apply", "--yes", "-f", "db.yaml")
	propose(t, l, fsm.EndRollout{Service: "db", Revision: newestOf(l, "db").Number, Outcome: fsm.Good})
}

func TestRollbackAsksOnlyIfVolumesOrSecretsChange(t *testing.T) {
	const volume = "volumes: [{name: %s, target: /data}]"
	const file = "files: [{target: /key, content: %s, secret: %v}]"
	for _, tt := range []struct {
		name, first, second, want string
		asks                      bool
	}{
		{"other volume", fmt.Sprintf(volume, "pg15"), fmt.Sprintf(volume, "pg17"),
			"/data changes from volume pg17 to volume pg15", true},
		{"no volume", "", fmt.Sprintf(volume, "pg17"), "/data changes from volume pg17 to no volume", true},
		{"host path", "mounts: [{source: /a, target: /d}]", "mounts: [{source: /b, target: /d}]",
			"host path /b to host path /a", true},
		{"variable", "secret_env: {KEY: hunter1}", "secret_env: {KEY: hunter2}", "leak: secret_env.KEY", true},
		{"secret file", fmt.Sprintf(file, "hunter1", true), fmt.Sprintf(file, "hunter2", true),
			"leak: files /key", true},
		{"plain file", fmt.Sprintf(file, "hunter1", false), fmt.Sprintf(file, "hunter2", false), "files./key:", false},
		{"same secret", "secret_env: {KEY: hunter1}", "secret_env: {KEY: hunter1}\nenv: {A: hunter2}", "env.A:", false},
		{"before", "before: [migrate]", "before: [migrate]\nenv: {A: b}",
			"the before command does not run again", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := newVolumeCluster(t).fakeLeader
			applyGood(t, l, tt.first)
			applyGood(t, l, tt.second)
			script := os.Stdin
			openPseudoTerminal(t).WriteString("n\n")
			_, shown, err := runWithStreams(t, "rollback db")
			wantText(t, shown, "service db: revision 2 becomes 3", tt.want)
			stayed := newestOf(l, "db").Number == 2
			if strings.Contains(shown, "[y/N]") != tt.asks || (err != nil) != tt.asks || stayed != tt.asks {
				t.Fatalf("error %v, revision %d, want a question: %v\n%s", err, newestOf(l, "db").Number, tt.asks, shown)
			}
			if strings.Contains(shown, "hunter") {
				t.Errorf("the plan shows a value:\n%s", shown)
			}
			if !tt.asks {
				return
			}
			os.Stdin = script
			out, shown, err := runWithStreams(t, "rollback db -o json")
			shown = strings.Join(strings.Fields(shown), " ")
			var result api.RolledBack
			if err != nil || json.Unmarshal([]byte(out), &result) != nil || strings.Count(shown, tt.want) != 1 {
				t.Fatalf("in a script: error %v, want JSON and one warning\n%s%s", err, out, shown)
			}
			wantText(t, result.Warning, tt.want)
		})
	}
}

func TestRollbackDoesOnlyWhatWasConfirmed(t *testing.T) {
	l := newVolumeCluster(t).fakeLeader
	applyGood(t, l, "secret_env: {KEY: a}")
	applyGood(t, l, "secret_env: {KEY: b}")
	openPseudoTerminal(t).WriteString("y\ny\n")
	plans := 0
	interceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/rollback") {
			if plans++; plans == 2 {
				l.ProposeHere(t.Context(), fsm.PutService{Spec: newestOf(l, "db").Spec, Restart: "meanwhile"})
			}
		}
		return false
	})
	wantRejected(t, "rollback db", "has changed to revision 3 meanwhile")
	wantOutput(t, "rollback db --to 1", "from revision 3 to revision 1")
	if _, shown, err := runWithStreams(t, "rollback db --to 2 --yes"); err != nil || strings.Contains(shown, "[y/N]") {
		t.Errorf("with --yes: error %v, want no question\n%s", err, shown)
	}
}

func TestRollbackThroughAnOlderNodeAsksToo(t *testing.T) {
	newVolumeCluster(t)
	interceptRequests(t, respondAt("/v1/services/db/rollback",
		`{"service":"db","left":2,"to":1,"changes":[{"key":"secret_env.KEY","from":"(old value)","to":"(new value)"}]}`))
	openPseudoTerminal(t).WriteString("n\n")
	_, shown, err := runWithStreams(t, "rollback db")
	wantText(t, shown, "secret_env.KEY:", "[y/N]")
	wantError(t, err, "nothing was done")
}

// builtShop is a project whose services share one built image.
type builtShop struct {
	*fakeLeader
	t   *testing.T
	tag *movingTag
}

// serveBuiltShop deploys the image 1:good as app, and then 1:bad under the given name.
func serveBuiltShop(t *testing.T, secondName string) builtShop {
	l, tag := serveMovingTag(t)
	propose(t, l, fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
	writeTestFile(t, "Dockerfile", "FROM scratch\n")
	writeTestFile(t, "compose.yaml", `name: site
x-app: &app {build: ., image: "${IMAGE}", environment: {BANNER: "${BANNER:-a}"}}
services:
  web: *app
  worker: *app
  migrate: {<<: *app, x-orch: {run_once: true}}
`)
	s := builtShop{l, t, tag}
	for _, release := range [][2]string{{"app", "1:good"}, {secondName, "1:bad"}} {
		t.Setenv("IMAGE", release[0])
		s.push(release[0], release[1])
		mustRun(t, "apply", "--no-build", "--yes")
		for _, name := range []string{"web", "worker", "migrate"} {
			propose(t, l, fsm.EndRollout{Service: name, Revision: newestOf(l, name).Number, Outcome: fsm.Good})
		}
	}
	return s
}

func (s builtShop) push(name, key string) {
	propose(s.t, s.fakeLeader, fsm.KeepImage{Name: name, Key: key})
	s.tag.Store(api.ResolvedImage{Image: fsm.Image{Fingerprint: key}})
}

// wantAfter runs a command, and checks the image of web and how many services it keeps or warns of.
func (s builtShop) wantAfter(command, image string, kept, warned int) {
	s.t.Helper()
	out := mustRun(s.t, strings.Fields(command)...)
	got := newestOf(s.fakeLeader, "web").Fingerprint
	notes, warnings := strings.Count(out, "keeps its running image"), strings.Count(out, "which was rolled back")
	if got != image || notes != kept || warnings != warned {
		s.t.Fatalf("%s: web has image %s; want %s, %d kept images and %d warnings:\n%s",
			command, got, image, kept, warned, out)
	}
}

func TestApplyKeepsTheRunningImageAfterARollback(t *testing.T) {
	s := serveBuiltShop(t, "app")
	wantText(t, warningsOf(t, "rollback web worker"), "image ID: bad -> good")
	s.wantAfter("apply --no-build", "1:good", 2, 0)
	writeTestFile(t, "web.yaml", mustRun(t, "get", "web"))
	s.wantAfter("apply -f web.yaml", "1:good", 1, 0)
	if shown := warningsOf(t, "restart web"); strings.Contains(shown, "deploys the new one") {
		t.Errorf("restart says that an apply deploys the image:\n%s", shown)
	}
	for i := range fsm.MaxRevisions + 1 { // the rollback leaves the history, and migrate runs the bad image again
		t.Setenv("BANNER", fmt.Sprint(i))
		s.wantAfter("apply --no-build --yes", "1:good", 2, 1)
	}
	s.push("app", "1:bad")
	s.wantAfter("apply --no-build --yes", "1:bad", 0, 2)
	t.Setenv("BANNER", "b")
	s.wantAfter("apply --no-build --yes", "1:bad", 0, 0)
}

func TestRolledBackImageWithATagOfItsOwn(t *testing.T) {
	s := serveBuiltShop(t, "app:2")
	writeTestFile(t, "web.yaml", mustRun(t, "get", "web"))
	mustRun(t, "rollback", "web")
	s.wantAfter("apply --no-build --force --yes", "1:good", 1, 1)
	if name := newestOf(s.fakeLeader, "web").Spec.Image; name != "app" {
		t.Errorf("the kept image is called %s, want app", name)
	}
	s.wantAfter("apply -f web.yaml --yes", "1:bad", 0, 1)
}

func TestRolledBackImageThatANodeBuildsAgainIsDeployed(t *testing.T) {
	s := serveBuiltShop(t, "app")
	mustRun(t, "rollback", "web")
	s.tag.Store(api.ResolvedImage{Image: fsm.Image{Fingerprint: "1:bad"}, BuiltAt: s.View().Stamp + 1})
	s.wantAfter("apply --no-build --yes", "1:bad", 0, 1)
}

func TestFailedImageIsDeployedAgainWithAWarning(t *testing.T) {
	s := serveBuiltShop(t, "app")
	propose(t, s.fakeLeader, fsm.RollBack{Service: "web", Left: 2, To: 1, Failed: true})
	s.wantAfter("apply --no-build --yes", "1:bad", 0, 1)
}

func TestRollbackOfARollbackWarnsOfTheImage(t *testing.T) {
	s := serveBuiltShop(t, "app")
	mustRun(t, "rollback", "web")
	wantText(t, warningsOf(t, "rollback web"), "(bad), which was rolled back: see revision 2 in 'orchctl history web'")
	s.wantAfter("apply --no-build", "1:bad", 0, 0)
}

func TestDryRunOfABuildDoesNotSayThatTheImageIsKept(t *testing.T) {
	s := serveBuiltShop(t, "app")
	mustRun(t, "rollback", "web")
	s.wantAfter("apply --dry-run", "1:good", 0, 1) // the warning is about migrate
	s.wantAfter("apply --dry-run --no-build", "1:good", 1, 0)
	t.Setenv("BANNER", "b")
	out := mustRun(t, "apply", "--dry-run")
	if !strings.Contains(out, "would be built and pushed") || strings.Contains(out, "keeps its running image") {
		t.Errorf("want a build, and no kept image:\n%s", out)
	}
}
