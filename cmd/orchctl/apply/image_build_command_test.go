package apply_test

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestApplyKeepsTheRunningImageAfterARollback(t *testing.T) {
	s := clitest.ServeBuiltShop(t, "app")
	clitest.WantText(t, clitest.WarningsOf(t, "rollback web worker"), "image ID: bad -> good")
	s.WantAfter("apply --no-build", "1:good", 2, 0)
	clitest.WriteTestFile(t, "web.yaml", clitest.MustRun(t, "get", "web"))
	s.WantAfter("apply -f web.yaml", "1:good", 1, 0)
	if shown := clitest.WarningsOf(t, "restart web"); strings.Contains(shown, "deploys the new one") {
		t.Errorf("restart says that an apply deploys the image:\n%s", shown)
	}
	for i := range fsm.MaxRevisions + 1 { // the rollback leaves the history, and migrate runs the bad image again
		t.Setenv("BANNER", fmt.Sprint(i))
		s.WantAfter("apply --no-build --yes", "1:good", 2, 1)
	}
	s.Push("app", "1:bad")
	s.WantAfter("apply --no-build --yes", "1:bad", 0, 2)
	t.Setenv("BANNER", "b")
	s.WantAfter("apply --no-build --yes", "1:bad", 0, 0)
}

func TestRolledBackImageWithATagOfItsOwn(t *testing.T) {
	s := clitest.ServeBuiltShop(t, "app:2")
	clitest.WriteTestFile(t, "web.yaml", clitest.MustRun(t, "get", "web"))
	clitest.MustRun(t, "rollback", "web")
	s.WantAfter("apply --no-build --force --yes", "1:good", 1, 1)
	if name := clitest.NewestOf(s.FakeLeader, "web").Spec.Image; name != "app" {
		t.Errorf("the kept image is called %s, want app", name)
	}
	s.WantAfter("apply -f web.yaml --yes", "1:bad", 0, 1)
}

func TestRolledBackImageThatANodeBuildsAgainIsDeployed(t *testing.T) {
	s := clitest.ServeBuiltShop(t, "app")
	clitest.MustRun(t, "rollback", "web")
	s.Tag.Store(api.ResolvedImage{Image: fsm.Image{Fingerprint: "1:bad"}, BuiltAt: s.View().Stamp + 1})
	s.WantAfter("apply --no-build --yes", "1:bad", 0, 1)
}

func TestFailedImageIsDeployedAgainWithAWarning(t *testing.T) {
	s := clitest.ServeBuiltShop(t, "app")
	clitest.Propose(t, s.FakeLeader, fsm.RollBack{Service: "web", Left: 2, To: 1, Failed: true})
	s.WantAfter("apply --no-build --yes", "1:bad", 0, 1)
}

func TestDryRunOfABuildDoesNotSayThatTheImageIsKept(t *testing.T) {
	s := clitest.ServeBuiltShop(t, "app")
	clitest.MustRun(t, "rollback", "web")
	s.WantAfter("apply --dry-run", "1:good", 0, 1) // the warning is about migrate
	s.WantAfter("apply --dry-run --no-build", "1:good", 1, 0)
	t.Setenv("BANNER", "b")
	out := clitest.MustRun(t, "apply", "--dry-run")
	if !strings.Contains(out, "would be built and pushed") || strings.Contains(out, "keeps its running image") {
		t.Errorf("want a build, and no kept image:\n%s", out)
	}
}

func TestOnlyApplyFollowsAMovedTag(t *testing.T) {
	l, tag := clitest.ServeMovingTag(t)
	if out := clitest.MustRun(t, "restart", "shop"); strings.Contains(out, "moved") {
		t.Errorf("restart with the same image:\n%s", out)
	}
	clitest.MustRun(t, "snapshot", "save", "before.snap")
	tag.Store(api.ResolvedImage{Image: fsm.Image{ID: "second"}})
	for _, step := range []struct{ command, image, output string }{
		{"restart shop", "first", "the tag shop has moved"},
		{"scale shop 2", "first", ""},
		{"snapshot restore before.snap --yes", "first", "1 service restored"},
		{"apply -f shop.yaml --force --yes", "second", ""},
		{"rollback shop --to 1", "first", ""},
		{"apply -f shop.yaml --yes", "second", ""},
	} {
		out := clitest.MustRun(t, strings.Fields(step.command)...)
		if sv, _ := l.View().Service("shop"); sv.Newest().ImageID != step.image || !strings.Contains(out, step.output) {
			t.Errorf("%s: image %q, want %q and the output %q:\n%s", step.command, sv.Newest().ImageID, step.image, step.output, out)
		}
	}
}

func TestApplyWithAnUncheckedImage(t *testing.T) {
	_, tag := clitest.ServeMovingTag(t)
	clitest.WriteTestFile(t, "changed.yaml", "name: shop\nimage: shop\nenv: {A: b}\n")
	for _, step := range []struct {
		command             string
		registryDown, fails bool
	}{
		{command: "apply -f shop.yaml", fails: true},
		{command: "apply -f shop.yaml --force --yes", fails: true},
		{command: "apply -f shop.yaml", registryDown: true},
		{command: "apply -f changed.yaml --yes"},
		{command: "restart shop"},
	} {
		tag.Store(api.ResolvedImage{Unchecked: true, RegistryDown: step.registryDown})
		out, err := clitest.Run(t, strings.Fields(step.command)...)
		if (err != nil) != step.fails || strings.Contains(out, "nothing changes") || !strings.Contains(out, "could not check") {
			t.Errorf("%+v: %v\n%s", step, err, out)
		}
	}
}

// The apply may go through another node than its plan, or find the engine frozen.
func TestApplyDeploysOnlyThePlannedImage(t *testing.T) {
	build := func(id string) api.ResolvedImage { return api.ResolvedImage{Image: fsm.Image{ID: id}} }
	for name, tt := range map[string]struct {
		planned, found api.ResolvedImage
		isRefused      bool
	}{
		"the same build":                 {build("second"), build("second"), false},
		"only the running build":         {build("second"), build("first"), true},
		"another build":                  {build("first"), build("older"), true},
		"a frozen engine":                {build("second"), api.ResolvedImage{Unchecked: true}, true},
		"a frozen engine and no rebuild": {build("first"), api.ResolvedImage{Unchecked: true}, false},
	} {
		t.Run(name, func(t *testing.T) {
			l, tag := clitest.ServeMovingTag(t)
			if err := os.Symlink("tag.sock", "n1.sock"); err != nil { // for InterceptRequests
				t.Fatal(err)
			}
			tag.Store(tt.planned)
			clitest.InterceptRequests(t, func(_ http.ResponseWriter, r *http.Request) bool {
				if r.Method == http.MethodPost && r.URL.Path == "/v1/services" {
					tag.Store(tt.found)
				}
				return false
			})

			clitest.WriteTestFile(t, "shop.yaml", "name: shop\nimage: shop\nenv: {A: b}\n")
			_, err := clitest.Run(t, "apply", "-f", "shop.yaml", "--yes")

			newest := clitest.NewestOf(l, "shop")
			if tt.isRefused {
				clitest.WantError(t, err, "does not find the build of shop")
			} else if err != nil || newest.ImageID != tt.planned.ID {
				t.Errorf("error = %v, image = %q; want image %q", err, newest.ImageID, tt.planned.ID)
			}
			if tt.isRefused && newest.Number != 1 {
				t.Errorf("revision = %d, want no change", newest.Number)
			}
		})
	}
}

func TestNoBuildGetsTheDirectoryOfADevCluster(t *testing.T) {
	clitest.NewVolumeCluster(t)
	if err := os.MkdirAll("run/node1", 0o700); err != nil {
		t.Fatal(err)
	}
	clitest.WriteTestFile(t, "Dockerfile", "FROM scratch\nCOPY . .\n")
	writeServices(t, "web: {build: .}")
	clitest.MustRun(t, "apply", "--dry-run") // the directory is the application's own

	clitest.WriteTestFile(t, "run/engine", "docker\n")
	clitest.WantRejected(t, "apply --dry-run", "keys and volumes", "add the line 'run' to", ".dockerignore")
	clitest.MustRun(t, "apply", "--dry-run", "--no-build")

	for _, patterns := range []string{"run", "/run/", "run/*", "*\n!src"} {
		clitest.WriteTestFile(t, ".dockerignore", patterns)
		clitest.MustRun(t, "apply", "--dry-run")
	}
}
