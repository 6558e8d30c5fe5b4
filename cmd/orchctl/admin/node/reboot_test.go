package node_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

// serveReboots answers with a fixed plan. A reboot that begins is followed by the commands of next.
func serveReboots(t *testing.T, steps []api.RebootStep, next ...fsm.Command) *clitest.VolumeCluster {
	c := clitest.NewVolumeCluster(t)
	clitest.InterceptRequests(t, func(w http.ResponseWriter, r *http.Request) bool {
		var request api.RebootRequest
		if r.Method != http.MethodPost || r.URL.Path != "/v1/reboot" || json.NewDecoder(r.Body).Decode(&request) != nil {
			return false
		}
		if !request.Dry {
			for _, command := range append([]fsm.Command{fsm.BeginReboot{Request: request.RebootRequest}}, next...) {
				c.Commit(command)
			}
		}
		json.NewEncoder(w).Encode(steps)
		return true
	})
	return c
}

func TestRebootNeedsForceForARisk(t *testing.T) {
	advance := fsm.AdvanceReboot{Seen: 1000}
	c := serveReboots(t, []api.RebootStep{{Node: "n1", Pauses: []string{"db"}, Risks: []string{"no quorum"}}}, advance, advance, advance, advance)
	out, err := clitest.Run(t, "node", "reboot", "n1", "--yes")
	clitest.WantText(t, fmt.Sprint(out, err), "pauses db", "nothing was done: without n1, no quorum; use --force")
	clitest.MustRun(t, "node", "reboot", "n1", "--force", "--dry-run")
	if r := c.View().Reboot; r.ID != "" {
		t.Fatalf("reboot = %+v, want none", r)
	}
	clitest.WantText(t, clitest.MustRun(t, "node", "reboot", "n1", "--yes", "--force"), "rebooted n1")
}

func TestStoppedRebootFailsAndNamesTheRest(t *testing.T) {
	serveReboots(t, []api.RebootStep{{Node: "n2"}, {Node: "n3"}, {Node: "n1"}}, fsm.StopReboot{Reason: "node n3 is dead"})
	_, err := clitest.Run(t, "node", "reboot", "--all", "--yes")
	clitest.WantText(t, fmt.Sprint(err), "stopped at n2: node n3 is dead", "not begun: n3 n1")
}

func TestRepeatedRebootWatchesTheOneInProgress(t *testing.T) {
	c := serveReboots(t, []api.RebootStep{{Node: "n2"}})
	for range 2 { // a second BeginReboot would be refused
		clitest.WantText(t, clitest.MustRun(t, "node", "reboot", "n2", "--yes", "--wait", "0"), "in progress")
	}
	_, err := clitest.Run(t, "node", "reboot", "--all", "--yes")
	clitest.WantText(t, fmt.Sprint(err), "watch it with 'orchctl node reboot n2'")
	clitest.WantText(t, clitest.MustRun(t, "node", "reboot", "--cancel"), "canceled")
	if n, _ := c.View().Node("n2"); n.Leaving() {
		t.Errorf("node = %+v, want it in use again", n)
	}
	clitest.WantText(t, clitest.MustRun(t, "node", "reboot", "--cancel"), "no reboot is in progress")
}
