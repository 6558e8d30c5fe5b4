package agent

import (
	"net/http"
	"testing"

	"orch/agent/cluster/datadir"
	"orch/scripts/testkit/testutil"
)

// A node that stops while it replays the log has saved a state from before its admission.
func TestNodeServesNoStateFromBeforeItsAdmission(t *testing.T) {
	nodes := startCluster(t, "n1", "n2")
	joiner := nodes[1]
	dir := &datadir.Dir{Path: joiner.cfg.DataDir}
	joiner.stop()
	nodes[0].stop()
	saved, err := dir.LoadView()
	if err != nil || saved == nil {
		t.Fatalf("saved view = %v, %v", saved, err)
	}
	expect := func(statuses map[string]int) {
		t.Helper()
		joiner.start()
		defer joiner.stop()
		for path, want := range statuses {
			var resp *http.Response
			testutil.WaitFor(t, "the proxy responds", func() bool {
				resp, err = http.Get("http://" + joiner.cfg.ProxyAddr + path)
				return err == nil
			})
			resp.Body.Close()
			if resp.StatusCode != want {
				t.Errorf("%s at index %d: status %d, want %d", path, saved.Applied, resp.StatusCode, want)
			}
		}
	}
	expect(map[string]int{"/-/alive": 200, "/shop": 404})

	saved.Nodes = saved.Nodes[:1]
	saved.Applied = saved.Nodes[0].Index
	saved.Changed = saved.Applied
	if err := dir.SaveView(saved); err != nil {
		t.Fatal(err)
	}
	expect(map[string]int{"/-/alive": 503, "/shop": 503})
}
