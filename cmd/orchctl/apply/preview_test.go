package apply

import (
	"testing"

	"orch/agent/api"
	"orch/fsm/appspec"
)

func TestPreviewDoesNotRunWhileAServiceCrashes(t *testing.T) {
	a := &previewTarget{}
	for state, want := range map[api.State]string{api.StateHealthy: "", api.StateCrashing: "web is crashing: exit code 1"} {
		status := api.Status{Services: []api.ServiceStatus{{Name: "web", State: state, Cause: "exit code 1", Healthy: 1}}}
		if pending, err := a.checkPreviewServices([]appspec.Spec{{Name: "web"}}, status); pending != want ||
			err != nil {
			t.Errorf("%s: pending = %q, error = %v; want %q", state, pending, err, want)
		}
	}
}
