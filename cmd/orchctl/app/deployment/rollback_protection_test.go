package deployment_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

const (
	bobsHash = "$2y$04$Q5wj4988FOaLkavfFF0xheWhc8l64jsJ0.nZYnF9AXYeRDcum.HSS"
	password = "basic_auth: {bob: '" + bobsHash + "'}\n"
)

// serveRevisions returns a cluster at a level in which service db of project shop has had these keys.
func serveRevisions(t *testing.T, level int, revisions ...string) *clitest.FakeLeader {
	l := clitest.ServeFakeLeader(t)
	clitest.SetLevelTo(t, l, level)
	for _, keys := range revisions {
		clitest.ApplyGood(t, l, "project: shop\nhosts: [shop.example]\n"+keys)
	}
	return l
}

// shownBy returns all that a command prints, without its line breaks.
func shownBy(t *testing.T, line string) string {
	t.Helper()
	stdout, stderr, err := clitest.RunWithStreams(t, line)
	if err != nil {
		t.Fatalf("%s: %v\n%s", line, err, stderr)
	}
	return strings.Join(strings.Fields(stderr+stdout), " ")
}

var rollbackCommands = []string{"rollback db --wait 0", "rollback -p shop --yes --wait 0"}

func TestRollbackPlanNamesProtectionsAndSecrets(t *testing.T) {
	for _, command := range rollbackCommands {
		t.Run(command, func(t *testing.T) {
			l := serveRevisions(t, fsm.SafeDefaultsLevel, "secret_env: {KEY: hunter1}", "secret_env: {KEY: hunter2}",
				"secret_env: {KEY: hunter2}\nallow: [10.0.0.0/8]\n"+password)

			shown := shownBy(t, command)

			clitest.WantText(t, shown, "until an apply changes them: allow, basic_auth", "leak: secret_env.KEY")
			if strings.Contains(shown, "hunter") || strings.Contains(shown, "basic_auth.bob") {
				t.Errorf("the plan shows a value, or a change of the password:\n%s", shown)
			}
			if r := clitest.NewestOf(l, "db"); r.From != 1 || len(r.Spec.BasicAuth) != 1 || len(r.Spec.Allow) != 1 {
				t.Errorf("revision = %+v, want revision 1 with the current rules", r)
			}
		})
	}
}

func TestRollbackOfOnlyAProtectionSaysWhyNothingChanges(t *testing.T) {
	l := serveRevisions(t, fsm.SafeDefaultsLevel, "", password)

	const reason = "until an apply changes them: basic_auth"
	for _, command := range rollbackCommands {
		clitest.WantRejectedWithoutChange(t, l, command, reason)
	}
	clitest.WantText(t, shownBy(t, "rollback -p shop --to 1 --yes --wait 0"), reason)
}

func TestRollbackBeforeTheUpgradeIsFinished(t *testing.T) {
	for _, command := range rollbackCommands {
		t.Run("same password: "+command, func(t *testing.T) {
			l := serveRevisions(t, fsm.SafeDefaultsLevel-1, password, password+"env: {A: b}")
			shownBy(t, command)
			if r := clitest.NewestOf(l, "db"); r.From != 1 {
				t.Errorf("revision = %+v, want a rollback to revision 1", r)
			}
		})

		t.Run("new password: "+command, func(t *testing.T) {
			l := serveRevisions(t, fsm.SafeDefaultsLevel-1, "", password+"env: {A: b}")
			clitest.WantRejectedWithoutChange(t, l, command,
				"db would lose its current basic_auth, which a rollback keeps only after 'orchctl upgrade --finish'")
		})
	}
}
