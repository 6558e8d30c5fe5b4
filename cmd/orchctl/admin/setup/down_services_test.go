package setup

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"testing"

	"orch/agent/api"
)

func TestOnlyAServiceThatWasDownBeforeDoesNotStopTheRun(t *testing.T) {
	// The machine's orchctl reports $STATUS, and finds it impaired.
	replaceSSH(t, `eval "${@: -1}"`)
	dir := t.TempDir()
	const orchctl = "#!/bin/bash\n[[ $* != *--check* ]] && echo \"$STATUS\"\n"
	if err := os.WriteFile(filepath.Join(dir, "orchctl"), []byte(orchctl), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	status := func(webHealthy int, impaired ...api.Impairment) *api.Status {
		return &api.Status{ClusterID: "c1", Impaired: impaired,
			Services: []api.ServiceStatus{{Name: "broken", Desired: 1}, {Name: "web", Desired: 2, Healthy: webHealthy}}}
	}
	m := newMember(t, 1, "1", "1")
	m.status = status(2)
	r := &runner{cfg: Config{Progress: io.Discard}, machines: []*machine{m}}
	r.noteDownServices()

	failing := status(2)
	failing.Services[1].Failing = &api.RequestAlert{Reason: "half of its requests failed"}

	down := api.Impairment{What: api.ServiceDownImpairment, Subject: "broken"}
	for name, c := range map[string]struct {
		status    *api.Status
		continues bool
	}{
		"an older release":           {status(2), true},
		"down before":                {status(2, down), true},
		"its dependency has failed":  {status(2, down, api.Impairment{What: "dependency", Subject: "broken"}), true},
		"a node is dead too":         {status(2, down, api.Impairment{What: "node", Subject: "n2"}), false},
		"another lacks a container":  {status(1, down), false},
		"another went down just now": {status(0, down, api.Impairment{What: api.ServiceDownImpairment, Subject: "web"}), false},
		"another fails its requests": {failing, true},
		"an application's own fault": {status(2, api.Impairment{What: "service", Subject: "web", OfApplication: true}), true},

		"its own engine hangs":     {status(2, api.Impairment{What: api.EngineImpairment, Node: m.nodeID()}), false},
		"another node's disk":      {status(2, api.Impairment{What: "disk", Node: "other"}), true},
		"a chain is incomplete":    {status(2, api.Impairment{What: "https", Subject: "shop.test/chain"}), true},
		"its network loses a part": {status(2, api.Impairment{What: api.NetworkImpairment, Node: m.nodeID()}), true},
	} {
		text, _ := json.Marshal(c.status)
		t.Setenv("STATUS", string(text))
		if err := r.waitUntilHealthy(t.Context(), m, ""); (err == nil) != c.continues {
			t.Errorf("%s: error = %v, want the run to continue: %t", name, err, c.continues)
		}
	}
}
