package apply_test

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// projectImages resolves a name as a node does for the images that a project has pushed.
type projectImages struct{ *clitest.FakeLeader }

func (p projectImages) Image(_ context.Context, spec appspec.Spec, _ string) (api.ResolvedImage, error) {
	if _, digest, pinned := strings.Cut(spec.Image, "@"); pinned {
		return api.ResolvedImage{Image: fsm.Image{Digest: digest}}, nil
	}
	image, ok := p.View().ProjectImage(spec.Project, spec.Image)
	return api.ResolvedImage{Image: fsm.Image{Fingerprint: image.Key}, Missing: !ok}, nil
}

// stages has the isolated projects staging, live and third, and a Compose file whose build context is absent.
type stages struct {
	*clitest.FakeLeader
	t *testing.T
}

const promote = "apply --yes -p live --images-from staging"

func serveStages(t *testing.T) stages {
	s := stages{clitest.ServeFakeLeader(t), t}
	clitest.Propose(t, s.FakeLeader, fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
	for _, project := range []string{"staging", "live", "third"} {
		clitest.Propose(t, s.FakeLeader, fsm.PutProject{Name: project, Isolated: true})
	}
	clitest.WriteTestFile(t, "compose.yaml", `services:
  web: {build: ./absent, image: app}
  worker: {image: app}
`)
	s.logIn("both", "live", "staging", "third")
	return s
}

// logIn makes orchctl a user with that scope.
func (s stages) logIn(name string, projects ...string) {
	user := fsm.User{Name: name, Role: fsm.RoleDeploy, Key: name, Projects: fsm.NewUserScope(projects...)}
	clitest.Propose(s.t, s.FakeLeader, fsm.Grant{User: user})
	socket, err := net.Listen("unix", name+".sock")
	if err != nil {
		s.t.Fatal(err)
	}
	backend := s.Backend()
	backend.ImageResolver = projectImages{s.FakeLeader}
	srv := server.New(backend, slog.New(slog.DiscardHandler), server.WithIdentify(func(*http.Request) api.Identity {
		return api.Identity{Name: name, Role: user.Role, Projects: user.Projects}
	}))
	var running sync.WaitGroup
	running.Go(func() { srv.Run(s.t.Context(), socket) })
	s.t.Cleanup(running.Wait)
	s.t.Setenv("ORCH_ADDR", "./"+name+".sock")
}

// update gives staging's web an image in a deployment of its own, and leaves the rollout unfinished.
func (s stages) update(command, commit string, image fsm.Image) {
	spec := appspec.Spec{Name: "staging-web", Project: "staging", Image: "app", Private: true,
		Separated: appspec.Separated{Services: map[string]string{"web": "staging-web"}}}
	clitest.Propose(s.t, s.FakeLeader, fsm.PutService{Spec: spec.WithDefaults(), Fingerprint: image.Fingerprint,
		Digest: image.Digest, Restart: commit,
		Deployment: &fsm.DeploymentRequest{ID: commit, Command: command, Commit: commit}})
}

func (s stages) finish(services ...string) {
	for _, name := range services {
		newest := clitest.NewestOf(s.FakeLeader, name)
		clitest.Propose(s.t, s.FakeLeader, fsm.EndRollout{Service: name, Revision: newest.Number, Outcome: fsm.Good})
		clitest.Propose(s.t, s.FakeLeader, fsm.HaveImage{Node: "n1", Key: newest.ImageKey(), Has: true})
	}
}

func (s stages) release(commit, key string) {
	s.update(fsm.CommandApply, commit, fsm.Image{Fingerprint: key})
	s.finish("staging-web")
}

func (s stages) wantLive(name, key string) {
	s.t.Helper()
	for _, service := range []string{"live-web", "live-worker"} {
		if r := clitest.NewestOf(s.FakeLeader, service); r.Spec.Image != name || r.ImageKey() != key {
			s.t.Fatalf("%s runs %s (%s), want %s (%s)", service, r.Spec.Image, r.ImageKey(), name, key)
		}
	}
}

func TestImagesFromDeploysWhatTheSourceRuns(t *testing.T) {
	s := serveStages(t)
	s.release("c0ffee1", "1:aaa")
	clitest.Propose(t, s.FakeLeader, fsm.KeepImage{Key: "1:newer", Name: "app", Project: "staging"})
	clitest.WantOutput(t, promote, "images from project staging, commit c0ffee1")
	s.wantLive("app", "1:aaa")
	s.finish("live-web", "live-worker")
	clitest.WantOutput(t, promote, "nothing changes")
	clitest.WantOutput(t, "history -p live -o wide", "apply, images from staging@c0ffee1 live-web,live-worker")

	s.release("c0ffee2", "1:bbb")
	before := s.View().Applied
	if clitest.WantOutput(t, promote+" --dry-run", "image (promoted): aaa -> bbb"); s.View().Applied != before {
		t.Error("the dry run has changed the state")
	}
	clitest.WantRejected(t, "apply -p live --images-from staging", "--yes")
	if image, _ := s.View().ProjectImage("live", "app"); image.Key != "1:aaa" {
		t.Errorf("after an unconfirmed apply, app is %s, want 1:aaa", image.Key)
	}
	clitest.WantOutput(t, promote)
	s.finish("live-web", "live-worker")
	clitest.WantOutput(t, "apply --yes -p third --images-from live", "images from project live, commit c0ffee2")

	clitest.WantOutput(t, "rollback -p live --yes")
	s.wantLive("app", "1:aaa")
	clitest.WantOutput(t, promote+" --dry-run", "aaa -> bbb", "which was rolled back")
	clitest.WantOutput(t, promote, "which was rolled back")
	s.wantLive("app", "1:bbb")

	clitest.Propose(t, s.FakeLeader, fsm.RemoveService{Name: "staging-web"})
	s.logIn("only", "live")
	clitest.WriteTestFile(t, "compose.yaml", "services:\n  web: {build: ./absent, image: app, pull_policy: build}\n"+
		"  worker: {image: app}\n")
	clitest.WantOutput(t, "apply --no-build", "nothing changes")
}

func TestImagesFromGivesEachServiceItsOwnImage(t *testing.T) {
	s := serveStages(t)
	clitest.WriteTestFile(t, "compose.yaml", `services:
  web: {build: ./absent, expose: [8000]}
  api: {build: ./absent/api, expose: [8000]}
  worker: {image: "${COMPOSE_PROJECT_NAME}-web", expose: [8000]}
`)
	for _, name := range []string{"web", "api"} {
		clitest.Propose(t, s.FakeLeader, fsm.KeepImage{Key: "1:" + name, Name: "staging-" + name, Project: "staging"})
	}
	clitest.WantOutput(t, "apply -p staging --no-build")
	s.finish("staging-web", "staging-api", "staging-worker")
	clitest.WantOutput(t, promote)
	s.wantLive("live-web", "1:web")
	if r := clitest.NewestOf(s.FakeLeader, "live-api"); r.Spec.Image != "live-api" || r.ImageKey() != "1:api" {
		t.Errorf("live-api runs %s (%s), want live-api (1:api)", r.Spec.Image, r.ImageKey())
	}
	clitest.WantOutput(t, "apply -p live --no-build", "nothing changes")

	clitest.WriteTestFile(t, "compose.yaml", "services: {web: {build: ., image: app}, api: {build: ., image: app}}")
	clitest.WantRejected(t, promote, "the services that build app run different images")
}

func TestImagesFromPinsAnImageOfARegistry(t *testing.T) {
	s, digest := serveStages(t), "sha256:"+strings.Repeat("ab", 32)
	s.update(fsm.CommandApply, "c0ffee1", fsm.Image{Digest: digest})
	s.finish("staging-web")
	clitest.WantOutput(t, promote)
	s.wantLive("app@"+digest, digest)
}

func TestImagesFromNamesOnlyTheCommitThatBroughtTheImages(t *testing.T) {
	s := serveStages(t)
	s.release("first", "1:aaa")
	s.release("same-image", "1:aaa")
	s.update(fsm.CommandRestart, "restart", fsm.Image{})
	s.finish("staging-web")
	clitest.WantOutput(t, promote+" --dry-run", "commit first")

	s.update(fsm.CommandApply, "broken", fsm.Image{Fingerprint: "1:bad"})
	clitest.Propose(t, s.FakeLeader, fsm.RollBack{Service: "staging-web", Left: 4, To: 3, Failed: true})
	s.finish("staging-web")
	clitest.WantOutput(t, promote+" --dry-run", "commit first")

	for i := range 12 { // the first deployment leaves the history
		s.release("later"+strings.Repeat("x", i), "1:aaa")
	}
	if out := clitest.MustRun(t, strings.Fields(promote)...); strings.Contains(out, "commit") {
		t.Errorf("want no commit in:\n%s", out)
	}
	clitest.WantOutput(t, "history -p live", "apply, images from staging live-web")
}

func TestImagesFromIsRefused(t *testing.T) {
	s := serveStages(t)
	clitest.WantRejected(t, promote, `no such service: "web" in project staging`)
	s.update(fsm.CommandApply, "c0ffee1", fsm.Image{Fingerprint: "1:aaa"})
	clitest.WantRejected(t, promote, "service staging-web: its update is unfinished")
	clitest.Propose(t, s.FakeLeader, fsm.EndRollout{Service: "staging-web", Revision: 1, Outcome: fsm.Failed})
	clitest.WantRejected(t, promote, "its update has failed")
	clitest.Propose(t, s.FakeLeader, fsm.EndRollout{Service: "staging-web", Revision: 1, Outcome: fsm.Good})
	clitest.WantRejected(t, promote, "no node has its image")
	s.finish("staging-web")
	clitest.WantRejected(t, promote+" --build", "remove --build or --no-build")
	clitest.WantRejected(t, promote+" --no-build", "remove --build or --no-build")
	clitest.WantRejected(t, "apply -p live --images-from=", "expected the name of a project")
	clitest.WantRejected(t, "apply -p staging --images-from staging", "the project being applied")
	clitest.WriteTestFile(t, "plain.yaml", "services: {web: {image: app}}\n")
	clitest.WantRejected(t, promote+" -f plain.yaml", "no service in the file has build")
	clitest.WriteTestFile(t, "native.yaml", "name: web\nimage: app\n")
	clitest.WantRejected(t, promote+" -f native.yaml", "only applies to Compose files")

	s.logIn("only", "live")
	clitest.WantRejected(t, promote, "you need both projects in your scope", "--project staging --project live")
	client := api.NewClient(os.Getenv("ORCH_ADDR"), nil)
	defer client.Close()
	spec := appspec.Spec{Name: "live-web", Project: "live", Image: "app", Private: true,
		Separated: appspec.Separated{Services: map[string]string{"web": "live-web"}}}.WithDefaults()
	_, err := client.Plan(t.Context(), spec, api.ApplyOptions{ImageKey: "1:aaa"})
	clitest.WantError(t, err, "expected the key of a built image")
	err = client.Apply(t.Context(), spec, api.ApplyOptions{ImageKey: "1:aaa"})
	clitest.WantError(t, err, "expected the key of a built image")
	if _, named := s.View().ProjectImage("live", "app"); named || len(s.View().ProjectServices("live")) > 0 {
		t.Error("a refused command has changed project live")
	}
}

func TestImagesFromRefusesHalfOfAFailedDeployment(t *testing.T) {
	s := serveStages(t)
	s.release("c0ffee1", "1:aaa")
	s.release("c0ffee2", "1:bbb")
	other := appspec.Spec{Name: "staging-api", Project: "staging", Image: "api", Private: true,
		Separated: appspec.Separated{Services: map[string]string{"api": "staging-api"}}}
	sameDeployment := &fsm.DeploymentRequest{ID: "c0ffee2", Command: fsm.CommandApply}
	clitest.Propose(t, s.FakeLeader, fsm.PutService{Spec: other.WithDefaults(), Deployment: sameDeployment})
	clitest.Propose(t, s.FakeLeader, fsm.EndRollout{Service: "staging-api", Revision: 1, Outcome: fsm.Failed})
	clitest.WantRejected(t, promote, "a deployment that failed")
}
