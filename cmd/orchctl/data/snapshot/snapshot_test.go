package snapshot_test

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	"orch/agent/cluster/snapshot"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestSnapshotSaveInspectRestore(t *testing.T) {
	l := clitest.ServeFakeLeader(t)
	for _, c := range []fsm.Command{
		fsm.PutService{Spec: appspec.Spec{Name: "acts", Image: "acts:1"}.WithDefaults()},
		fsm.ManualScale{Service: "acts", Count: 4},
		fsm.PutService{Spec: appspec.Spec{Name: "users", Image: "acts:1", Routes: []string{"/api/v1/users"}, PortBase: 8100}.WithDefaults()},
	} {
		if _, err := l.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	if out := clitest.MustRun(t, "snapshot", "save", "monday.snap"); !strings.Contains(out, "monday.snap: cluster c1, term 1, index 5") {
		t.Errorf("save: %s", out)
	}
	if info, err := os.Stat("monday.snap"); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("file mode = %v, %v; want 0600", info.Mode(), err)
	}
	if _, err := clitest.Run(t, "snapshot", "save", "monday.snap"); err == nil || !strings.Contains(err.Error(), "choose another name") {
		t.Errorf("existing file: error = %v, want a rejection", err)
	}
	var c struct {
		snapshot.Meta
		Services []struct{ Scale string }
	}
	if err := json.Unmarshal([]byte(clitest.MustRun(t, "snapshot", "inspect", "monday.snap", "-o", "json")), &c); err != nil || len(c.Services) != 2 || c.Services[0].Scale != "4 by hand" || c.Index != 5 {
		t.Errorf("inspect: %+v, %v", c, err)
	}

	// Remove one service and change the other.
	for _, c := range []fsm.Command{fsm.RemoveService{Name: "users"}, fsm.PutService{Spec: appspec.Spec{Name: "acts", Image: "acts:2"}.WithDefaults()}, fsm.ManualScale{Service: "acts"}} {
		if _, err := l.ProposeHere(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := clitest.Run(t, "snapshot", "restore", "monday.snap"); err == nil || !strings.Contains(err.Error(), "nothing was done") {
		t.Errorf("restore without confirmation: error = %v, want a rejection", err)
	}
	if s, _ := l.View().Service("acts"); s.Spec.Image != "acts:2" {
		t.Error("the service was restored without confirmation")
	}
	out := clitest.MustRun(t, "snapshot", "restore", "monday.snap", "--yes")
	for _, want := range []string{"acts      change   acts:1", "users     add      acts:1", "2 services restored"} {
		if !strings.Contains(out, want) {
			t.Errorf("restore: no %q in\n%s", want, out)
		}
	}
	if s, _ := l.View().Service("acts"); s.Spec.Image != "acts:1" || s.Manual != 4 {
		t.Errorf("acts is %+v", s)
	}
	if s, ok := l.View().Service("users"); !ok || s.Spec.Routes[0] != "/api/v1/users" {
		t.Errorf("users is %+v", s)
	}
	if out := clitest.MustRun(t, "snapshot", "restore", "monday.snap", "--yes"); !strings.Contains(out, "0 services restored") {
		t.Errorf("a second restore changed something:\n%s", out)
	}
}

func TestSnapshotErrors(t *testing.T) {
	l := clitest.ServeFakeLeader(t)
	if err := os.WriteFile("broken.snap", []byte("hello"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, verb := range []string{"inspect", "restore"} {
		if _, err := clitest.Run(t, "snapshot", verb, "broken.snap"); err == nil || !strings.Contains(err.Error(), "broken.snap: not a snapshot file") {
			t.Errorf("%s: %v", verb, err)
		}
	}
	l.Mu.Lock()
	l.IsLeader = false
	l.Mu.Unlock()
	if _, err := clitest.Run(t, "snapshot", "save", "x.snap"); err == nil || !strings.Contains(err.Error(), "no leader") {
		t.Errorf("without a leader: %v", err)
	}
	if _, err := os.Stat("x.snap"); err == nil {
		t.Error("a failed save left a file behind")
	}
	clitest.MustRun(t, "snapshot", "save", "--stale", "x.snap")
}
