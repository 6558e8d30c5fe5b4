package main

import (
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

func TestStartWaitsForLastGoodVersion(t *testing.T) {
	const wait = "waiting for migrate to complete, but it has failed"
	for reason, fails := range map[string]bool{wait: true, "starting revision 1, the last good one": false} {
		o := api.Overview{Services: map[string]api.ServiceSettings{"web": {}},
			Containers: []api.Row{{Service: "web", Number: 1, Phase: fsm.Pending, Reason: reason}},
			Status: api.Status{Services: []api.ServiceStatus{{Name: "web"}},
				Impaired: []api.Impairment{{What: "dependency", Subject: "web", Reason: "web is " + wait}}}}
		if _, err := (&startWatch{}).check(watchService(o, "web")); (err != nil) != fails {
			t.Errorf("%s: error = %v, want one: %t", reason, err, fails)
		}
	}
}
