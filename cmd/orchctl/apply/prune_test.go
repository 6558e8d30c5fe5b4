package apply_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestPruneRemovesOnlyProjectsDroppedServices(t *testing.T) {
	l := clitest.ServeActs(t)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	one := "name: web\nimage: x\nproject: shop\nhosts: [shop.test]\n"
	clitest.WriteTestFile(t, "both.yaml",
		one+"---\nname: old\nimage: x\nproject: shop\nprivate: true\n---\nname: other\nimage: x\nproject: blog\nprivate: true\n")
	clitest.WriteTestFile(t, "one.yaml", one)
	clitest.MustRun(t, "apply", "-f", "both.yaml", "--yes")
	if out := clitest.MustRun(t, "apply", "-f", "one.yaml", "--prune", "--dry-run"); !strings.Contains(out, "service old is no longer in the file") || strings.Contains(out, "other") || strings.Contains(out, "service acts") {
		t.Errorf("the plan should only remove service old:\n%s", out)
	}
	if _, err := clitest.Run(t, "apply", "-f", "both.yaml", "--prune", "--yes"); err == nil || !strings.Contains(err.Error(), "project: NAME") {
		t.Errorf("file with two projects: error = %v, want advice to set one", err)
	}
	clitest.MustRun(t, "apply", "-f", "one.yaml", "--prune", "--yes")
	var left []string
	for _, s := range l.View().Services {
		if !s.Removing {
			left = append(left, s.Name)
		}
	}
	if got := strings.Join(left, " "); got != "acts other web" {
		t.Errorf("remaining services = %s, want acts other web", got)
	}
}

func TestPruneWarnsOfTheWayBack(t *testing.T) {
	clitest.ServeRelease(t, "")
	writeWorkerRelease(t, "")

	clitest.WantOutput(t, "apply -f shop.yaml --prune --dry-run", "warning: deleting web ends the way back")
}

func TestPruneKeepsSkippedServices(t *testing.T) {
	l := clitest.ServeActs(t)
	if _, err := l.ProposeHere(t.Context(), fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20}); err != nil {
		t.Fatal(err)
	}
	const start = "name: shop\nservices:\n  web: {image: x}\n  Debug_UI: {image: x, profiles: [debug]}\n" +
		"  tool: {image: x, profiles: [debug], x-orch: {name: renamed}}\n"
	clitest.WriteTestFile(t, "all.yaml", start+"  idle: {image: x}\n  old: {image: x}\n")
	clitest.WriteTestFile(t, "fewer.yaml", start+"  idle: {image: x, scale: 0}\n")
	clitest.MustRun(t, "apply", "-f", "all.yaml", "--profile", "debug", "--yes")
	out := clitest.MustRun(t, "apply", "-f", "fewer.yaml", "--prune", "--dry-run")
	if strings.Count(out, "is no longer in the file") != 1 || !strings.Contains(out, "service old is no longer") {
		t.Errorf("the plan should only remove service old:\n%s", out)
	}
}
