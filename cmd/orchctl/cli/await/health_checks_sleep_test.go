package await

import (
	"strings"
	"testing"

	"orch/agent/api"
)

func TestCheckOfASleepingPreviewIsNoSuccess(t *testing.T) {
	watch := checkWatch{services: []string{"web"}, revisions: map[string]uint64{}}
	check := func(s api.ServiceStatus) (string, error) {
		var o api.Overview
		o.Status.Services = []api.ServiceStatus{s}
		return watch.check(o)
	}

	if pending, err := check(api.ServiceStatus{Name: "web", UnpassedCheck: &api.UnpassedCheck{}}); pending == "" {
		t.Fatalf("the check is not awaited: %v", err)
	}
	_, err := check(api.ServiceStatus{Name: "web", State: api.StateSleeping})
	if err == nil || !strings.Contains(err.Error(), "fallen asleep") {
		t.Errorf("error = %v, want it to say that the preview has fallen asleep", err)
	}
}
