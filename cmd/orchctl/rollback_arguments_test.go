package main

import (
	"strings"
	"testing"

	"orch/fsm"
)

func TestProjectInPlaceOfServiceSuggestsTheFlag(t *testing.T) {
	l := withBlog(t, fsm.NewestLevel)
	for _, command := range []string{"history", "rollback"} {
		for _, flags := range []string{"", " -p blog", " --project="} {
			wantRejectedWithoutChange(t, l, command+" blog"+flags, "pass '-p blog' instead")
		}
		if _, err := runCLI(t, command, "nothing"); err == nil || strings.Contains(err.Error(), "-p nothing") {
			t.Errorf("%s nothing: error = %v, want one that suggests no project", command, err)
		}
	}
	wantRejected(t, "rollback blog --with-data --to 1", "name a project with -p")
}

func TestScopedUserIsToldOnlyOfTheirOwnProject(t *testing.T) {
	serveStaging(t)
	wantRejected(t, "history staging", "pass '-p staging' instead")
	if _, err := runCLI(t, "history", "shop"); err == nil || strings.Contains(err.Error(), "-p shop") {
		t.Errorf("history shop: error = %v, want one that does not reveal the project", err)
	}
}

func TestRollbackTargetMustBeANumber(t *testing.T) {
	serveFakeLeader(t)
	for _, value := range []string{"abc", "-1", "99999999999999999999"} {
		wantRejected(t, "rollback --to "+value, `--to "`+value+`": expected the number of a deployment`, "Usage:")
	}
	wantRejected(t, "rollback --too 3", "unknown flag: --too", "Usage:")
}
