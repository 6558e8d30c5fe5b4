package backup_test

import (
	"errors"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/agent/api/server"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestStatusShowsTheNextCheckpoints(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("ORCH_ADDR", "run/orchd.sock")
	clitest.ServeFixedResponses(t, "run/orchd.sock", map[string]string{"/v1/volumes": "[]",
		"/v1/backup": `{"repository":"/r","export":{"id":"e"},"projects":[
			{"project":"a","whole":true,"volumes":["a"]},
			{"project":"b","volumes":["b"],"skipped":[{"name":"db","reason":"it needs a backup without dump"}]},
			{"project":"c","whole":true,"volumes":["c"],"databases":["shop"]},
			{"project":"d","volumes":["d"],"failure":"the repository is full"},
			{"project":"e","whole":true}]}`})
	out := strings.Join(strings.Fields(clitest.MustRun(t, "backup", "status")), " ")
	clitest.WantText(t, out, "a whole -", "b partial lacks volume db (it needs a backup without dump)",
		"c volumes only lacks database shop", "d may fail the repository is full", "e none needed")
}

func TestScopedUserSeesOnlyTheirNextCheckpoints(t *testing.T) {
	c := clitest.ServeRelease(t, "")
	client := clitest.ServeScopedUser(t, c, func(*server.Backend) {})
	spec := appspec.Spec{Name: "staging-app", Project: "staging", Image: "app:1", Private: true,
		Separated: appspec.Separated{Services: map[string]string{"app": "staging-app"}}}
	c.Commit(fsm.PutService{Spec: spec.WithDefaults()})
	if list, err := client.NextCheckpoints(t.Context()); err != nil || len(list) != 1 || list[0].Project != "staging" {
		t.Errorf("list = %+v, %v; want only staging", list, err)
	}
	out, _, err := clitest.RunWithStreams(t, "backup status")
	if !errors.Is(err, api.ErrForbidden) || !strings.Contains(out, "staging") {
		t.Errorf("error = %v, want staging and the refusal of the rest:\n%s", err, out)
	}
}
