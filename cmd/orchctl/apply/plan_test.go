package apply

import (
	"io"
	"net"
	"net/http"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/compose"
	"orch/fsm/appspec"
)

// planFrom returns the plan that a client makes of a node's response.
func planFrom(t *testing.T, response string) api.Plan {
	t.Chdir(t.TempDir())
	socket, err := net.Listen("unix", "n1.sock")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, response)
	})}
	go server.Serve(socket)
	defer server.Close()
	c := api.NewClient("./n1.sock", nil)
	defer c.Close()
	p, err := c.Plan(t.Context(), appspec.Spec{}, api.ApplyOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func TestBuildEndsOnlyTheNotesOnItsImage(t *testing.T) {
	for name, response := range map[string]string{
		"missing": `{"missing": true, "coded_notes": [{"code": "takeover", "message": "a; b"},
			{"code": "image-missing", "message": "push; soon"}, {"code": "start-pending", "message": "c"}]}`,
		"kept": `{"coded_notes": [{"code": "image-kept", "message": "it stays"}, {"code": "other", "message": "a; b; c"}]}`,
	} {
		t.Run(name, func(t *testing.T) {
			plans, builds := []Result{{Plan: planFrom(t, response)}}, []compose.Build{{Image: "app"}}
			addNotes(plans, []appspec.Spec{{Image: "app"}}, specFile{builds: builds}, builds)
			if p := plans[0]; p.Note != "a; b; c" || p.Missing || p.Build != "app" {
				t.Errorf("plan = %+v, want a build of app and the note %q", p, "a; b; c")
			}
		})
	}
}
