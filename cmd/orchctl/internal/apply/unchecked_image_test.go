package apply_test

import (
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/internal/clitest"
	"orch/fsm"
)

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
