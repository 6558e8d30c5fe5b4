package container_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// ps SERVICE lists only that service's containers, and rejects an unknown service.
func TestPSOfOneService(t *testing.T) {
	l := clitest.ServeFakeLeader(t)
	for i, name := range []string{"acts", "web"} {
		for _, c := range []fsm.Command{
			fsm.PutService{Spec: appspec.Spec{Name: name, Image: "a", Routes: []string{"/" + name}}.WithDefaults()},
			fsm.Place{Service: name, Number: 1, Node: "n1", Port: 8000 + i},
		} {
			if _, err := l.ProposeHere(t.Context(), c); err != nil {
				t.Fatal(err)
			}
		}
	}
	if out := clitest.MustRun(t, "ps", "web"); !strings.Contains(out, "web/1") || strings.Contains(out, "acts/1") {
		t.Errorf("ps web should list only web/1:\n%s", out)
	}
	if _, err := clitest.Run(t, "ps", "wbe"); err == nil || !strings.Contains(err.Error(), `"wbe"; run 'orchctl ls'`) {
		t.Errorf("unknown service: error = %v, want advice to list services", err)
	}
}
