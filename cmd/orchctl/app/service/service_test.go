package service_test

import (
	"slices"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestServiceRemovePromptsOnTerminal(t *testing.T) {
	l := clitest.ServeActs(t)
	if _, err := clitest.OpenPseudoTerminal(t).WriteString("n\n"); err != nil {
		t.Fatal(err)
	}
	clitest.WantRejectedWithoutChange(t, l, "service rm acts", "nothing was done")
}

func TestServiceRemoveTakesSeveralNames(t *testing.T) {
	c := clitest.ServeShop(t)
	out, err := clitest.Run(t, "service", "rm", "web", "none", "db")
	clitest.WantError(t, err, "service none: no such service")
	clitest.WantText(t, out, "service web is draining", "service db is draining")
	if slices.ContainsFunc(c.View().Services, func(s fsm.Service) bool { return !s.Removing }) {
		t.Errorf("services = %+v, want all removed", c.View().Services)
	}
}

func TestRemovingAServiceSaysThatBackupsEnd(t *testing.T) {
	clitest.NewVolumeCluster(t)
	clitest.WriteShop(t, "backup: {}", "backup: {}")
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	if got := clitest.WarningsOf(t, "service rm app"); got != "" {
		t.Errorf("warnings = %q, want none while db has the backup", got)
	}
	clitest.WantText(t, clitest.WarningsOf(t, "service rm db"), "backups of volume data end, and its standby copy is kept")
}

func TestDeletePromptsOnTerminal(t *testing.T) {
	l := clitest.ServeActs(t)
	exists := func() bool { _, ok := l.View().Service("acts"); return ok }
	user := clitest.OpenPseudoTerminal(t)
	for _, answer := range []string{"n\n", "\n"} {
		if _, err := user.WriteString(answer); err != nil {
			t.Fatal(err)
		}
		if _, err := clitest.Run(t, "delete", "acts"); err == nil || !exists() {
			t.Errorf("answer %q: error = %v, want the service to be kept", answer, err)
		}
	}
	if _, err := clitest.Run(t, "delete", "acts", "--yes"); err != nil {
		t.Error(err)
	}
	if sv, ok := l.View().Service("acts"); ok && !sv.Removing {
		t.Error("delete --yes did not remove the service")
	}
}
