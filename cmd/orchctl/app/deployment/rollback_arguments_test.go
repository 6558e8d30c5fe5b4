package deployment_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestProjectInPlaceOfServiceSuggestsTheFlag(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	for _, command := range []string{"history", "rollback"} {
		for _, flags := range []string{"", " -p blog", " --project="} {
			clitest.WantRejectedWithoutChange(t, l, command+" blog"+flags, "pass '-p blog' instead")
		}
		if _, err := clitest.Run(t, command, "nothing"); err == nil || strings.Contains(err.Error(), "-p nothing") {
			t.Errorf("%s nothing: error = %v, want one that suggests no project", command, err)
		}
	}
	clitest.WantRejected(t, "rollback blog --with-data --to 1", "name a project with -p")
}

func TestScopedUserIsToldOnlyOfTheirOwnProject(t *testing.T) {
	clitest.ServeStaging(t)
	clitest.WantRejected(t, "history staging", "pass '-p staging' instead")
	if _, err := clitest.Run(t, "history", "shop"); err == nil || strings.Contains(err.Error(), "-p shop") {
		t.Errorf("history shop: error = %v, want one that does not reveal the project", err)
	}
}

func TestRollbackTargetMustBeANumber(t *testing.T) {
	clitest.ServeFakeLeader(t)
	for _, value := range []string{"abc", "-1", "99999999999999999999"} {
		clitest.WantRejected(t, "rollback --to "+value, `--to "`+value+`": expected the number of a deployment`, "Usage:")
	}
	clitest.WantRejected(t, "rollback --too 3", "unknown flag: --too", "Usage:")
}
