package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

// A dead node is not reported as a gossip problem, and the status shows how many more voters may
// fail.
func TestStatusReportsADeadNode(t *testing.T) {
	testutil.SlowTier(t)
	nodes := startCluster(t, "n1", "n2", "n3")
	one := nodes[0]
	votes := func(want api.Votes, also func(api.Status) bool) {
		t.Helper()
		one.waitFor(fmt.Sprintf("%+v", want), func(ctx context.Context) error {
			s, err := one.Status(ctx)
			if err == nil && (s.Votes != want || !also(s)) {
				err = fmt.Errorf("%+v, %+v", s.Votes, s.Impaired)
			}
			return err
		})
	}
	votes(api.Votes{All: 3, Able: 3, MayLose: 1}, func(s api.Status) bool { return len(s.Impaired) == 0 })
	nodes[2].stop()
	votes(api.Votes{All: 3, Able: 2}, func(s api.Status) bool {
		i := findImpairment(s, "node")
		return strings.Contains(i.Reason, "n3 is dead") && !i.Since.IsZero() && findImpairment(s, "gossip").What == ""
	})
}

// Other nodes set their clocks from this report.
func TestLeaderReportsTheClusterTime(t *testing.T) {
	r, err := startCluster(t, "n1")[0].Committed(t.Context())
	if err != nil || r.AppliedIndex == 0 || time.Since(time.UnixMilli(r.Now)).Abs() > time.Minute {
		t.Errorf("report = %+v, %v; want an index and the current time", r, err)
	}
}

func TestEveryViewSaysWhyAServiceHasNoNode(t *testing.T) {
	n := startCluster(t, "n1")[0]
	spec := appspec.Spec{Name: "web", Image: "web:1", Nodes: map[string]string{"disk": "sdd"}}.WithDefaults()
	if err := n.Apply(t.Context(), spec, api.ApplyOptions{}); err != nil {
		t.Fatal(err)
	}
	plan, planErr := n.Plan(t.Context(), spec, api.ApplyOptions{})
	rows, rowsErr := n.PSAll(t.Context())
	overview, overviewErr := n.Overview(t.Context())
	if err := errors.Join(planErr, rowsErr, overviewErr); err != nil {
		t.Fatal(err)
	}
	for name, view := range map[string]any{"plan": plan, "ps": rows, "dashboard": overview.Containers, "status": overview.Status} {
		if got := fmt.Sprintf("%+v", view); !strings.Contains(got, "no node has disk=sdd") {
			t.Errorf("%s = %s, want the missing label", name, got)
		}
	}
}
