package root_test

import (
	"encoding/json"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// unrulyText tries to leave its cell in every way. A table shows it as plainText.
const (
	unrulyText = "one\r\n9\ttwo\x1b[2J\x1b]0;title\a\u202e\u2028three\v\f   four\u009b1A\b"
	plainText  = "one 9 two three four"
)

func TestWhyStaysInItsCell(t *testing.T) {
	clitest.ServeShop(t)
	clitest.WriteTestFile(t, "web.yaml", "name: web\nimage: web:2\n")
	clitest.MustRun(t, "apply", "-f", "web.yaml", "--yes", "--why", unrulyText)
	out := clitest.MustRun(t, "history", "web")
	if !strings.Contains(out, plainText) || strings.Count(out, "\n") != 3 {
		t.Errorf("history = %q, want a header and two revisions, one with %q", out, plainText)
	}
}

func TestValuesStayInTheirCells(t *testing.T) {
	const x = unrulyText
	status := api.Status{ClusterID: "c1", Leader: "n1", Notes: []string{x}, Pending: []api.Pending{{What: x}},
		Impaired: []api.Impairment{{What: "job", Reason: x, Meaning: x}},
		Nodes:    []api.NodeInfo{{ID: "n1", Labels: map[string]string{"zone": x}}}}
	plan := api.Plan{Service: "web", Base: 1, Revision: 2, Changes: []api.Change{{Key: "labels." + x, To: x}}}
	plan.SetNotes(fsm.NewNotes(fsm.CauseOther, nil, x))
	for _, c := range []struct {
		line, path string
		response   any
		cells      int
	}{
		{"status", "/v1/status", status, 5},
		{"status --check", "/v1/status", status, 1},
		{"history web", "/v1/services/web/revisions", []api.RevisionInfo{{Image: x, By: x, Reason: x}}, 3},
		{"volume ls", "/v1/volumes", []api.VolumeInfo{{Name: "data", Message: x}}, 1},
		{"registry list", "/v1/registries", []api.RegistryInfo{{User: x, By: x}}, 2},
		{"images", "/v1/images", []api.ImageInfo{{Name: x, Key: "1:ab"}}, 1},
		{"trust", "/v1/trust", api.Trust{Users: []api.UserInfo{{Name: x, Role: fsm.RoleRead}}}, 1},
		{"calls", "/v1/calls", api.Calls{Calls: []api.Call{{Caller: x}}}, 1},
		{"apply -f web.yaml --dry-run", "/v1/plan", plan, 3},
	} {
		t.Run(c.line, func(t *testing.T) {
			clitest.ServeShop(t)
			body, _ := json.Marshal(c.response)
			clitest.InterceptRequests(t, clitest.RespondAt(c.path, string(body)))
			out, err := clitest.Run(t, strings.Fields(c.line)...)
			if strings.Count(out, plainText) != c.cells || strings.Count(out, "three") != c.cells {
				t.Errorf("output = %q, %v; want %q in %d cells", out, err, plainText, c.cells)
			}
		})
	}
}
