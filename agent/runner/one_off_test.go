package runner_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"orch/agent/runner"
	"orch/fsm"
	"orch/fsm/appspec"
)

// The user's command runs in a container that is configured like the service's, and no pass removes
// it before it exits.
func TestOneOffContainerSurvivesReconciliation(t *testing.T) {
	dir := t.TempDir()
	withTestNode(t, func(h *testNode) {
		h.filesDir = dir
		h.apply(fsm.SetLevel{Level: fsm.NewestLevel, Seen: 1 << 20})
		h.apply(fsm.PutService{Spec: appspec.Spec{Name: "shop", Image: "acts:1", Env: map[string]string{"A": "1"},
			Private: true, Files: []appspec.File{{Target: "/etc/a", Content: "b"}}}.WithDefaults()})
		h.apply(fsm.Place{Service: "shop", Number: 1, Node: "n1", Port: 8000})
		h.start()
		h.advance(time.Second)
		row := h.View().Rows("shop")[0]
		code, err := h.runner.RunOneOff(t.Context(), row, runner.OneOffCommand{Words: []string{"ls", "-l"}}, func(s runner.Spec) (int, error) {
			if len(s.Entrypoint) != 1 || s.Entrypoint[0] != "ls" || len(s.Command) != 1 || !s.Unpublished || s.Env[0] != "A=1" {
				t.Errorf("the engine got %+v", s)
			}
			h.advance(time.Minute) // a slow engine
			if got, err := os.ReadFile(s.Mounts[0].Source); err != nil || string(got) != "b" {
				t.Errorf("file content = %q, %v; want it unchanged", got, err)
			}
			c, err := h.engine.Run(t.Context(), s)
			if err != nil {
				t.Fatal(err)
			}
			h.advance(time.Minute)
			if list, _ := h.engine.List(t.Context(), s.Labels); len(list) != 1 || list[0].ID != c.ID {
				t.Errorf("containers = %+v, want the one-off container", list)
			}
			return 7, nil
		})
		if err != nil || code != 7 {
			t.Errorf("code %d, %v", code, err)
		}
		h.advance(time.Minute)
		if list, _ := h.engine.List(t.Context(), map[string]string{runner.LabelService: "shop"}); len(list) != 1 {
			t.Errorf("%d containers are left, want the service's", len(list))
		}
		row.Build = 99
		if _, err := h.runner.RunOneOff(t.Context(), row, runner.OneOffCommand{Words: []string{"ls"}}, nil); !errors.Is(err, fsm.ErrStale) {
			t.Errorf("a build that is not kept: err = %v, want ErrStale", err)
		}
		row.Service = "nothing"
		if _, err := h.runner.RunOneOff(t.Context(), row, runner.OneOffCommand{Words: []string{"ls"}}, nil); !errors.Is(err, fsm.ErrNoSuchService) {
			t.Errorf("unknown service: err = %v, want ErrNoSuchService", err)
		}
	})
}
