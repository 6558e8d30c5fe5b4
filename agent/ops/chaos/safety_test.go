package chaos

import (
	"errors"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// A degraded or changing cluster rejects a fault, and the error says what to run.
func TestUnsafeFaultsAreRejected(t *testing.T) {
	crash := api.ChaosRequest{Fault: api.ContainerCrashed}
	for name, c := range map[string]struct {
		change func(b *safetyCheck)
		order  api.ChaosRequest
		want   string // in the error; empty if the fault is safe
	}{
		"healthy":         {func(*safetyCheck) {}, crash, ""},
		"the second":      {func(*safetyCheck) {}, api.ChaosRequest{Fault: api.ContainerCrashed, Service: "acts", Number: 2}, ""},
		"no such one":     {func(*safetyCheck) {}, api.ChaosRequest{Fault: api.ContainerCrashed, Service: "acts", Number: 9}, "no such container"},
		"no such service": {func(*safetyCheck) {}, api.ChaosRequest{Fault: api.ContainerCrashed, Service: "shop"}, "no such service"},
		"no service":      {func(b *safetyCheck) { b.state.Services, b.state.Containers = nil, nil }, crash, "orchctl apply"},
		"drained":         {func(b *safetyCheck) { b.state.Nodes[1].DrainDeadline = 1 }, crash, "orchctl node undrain n2"},
		"leaving":         {func(b *safetyCheck) { b.state.Nodes[1].Status = fsm.NodeDraining }, crash, "orchctl node ls"},
		"dead":            {func(b *safetyCheck) { b.state.Nodes[1].Status = fsm.NodeDead }, crash, "orchctl node rm n2"},
		"upgraded":        {func(b *safetyCheck) { b.upgrade.To = b.upgrade.Level + 1 }, crash, "orchctl upgrade"},
		"rolled out":      {func(b *safetyCheck) { b.state.Services[0].Revisions[0].Outcome = fsm.Rolling }, crash, "rolled out"},
		"one is down":     {func(b *safetyCheck) { b.state.Containers[0].Status = false }, crash, "2 healthy containers of 3"},
		"serves while unhealthy": {func(b *safetyCheck) {
			b.state.Containers[0].UnhealthySince = 1
		}, crash, "2 healthy containers of 3"},
		"stand-in stops": {func(b *safetyCheck) {
			b.state.Containers = append(b.state.Containers, fsm.Container{
				Service: b.state.Services[0].Name, Number: 4, Node: "n1", StandIn: true, Desired: fsm.Draining})
		}, crash, ""},
		"one wanted": {func(b *safetyCheck) {
			b.state.Containers, b.state.Services[0].Decision.Desired = b.state.Containers[:1], 1
		}, crash, "orchctl scale acts 2"},
		"waits for data": {func(b *safetyCheck) {
			b.state.Services[0].Spec.Volumes = []appspec.Volume{{Name: "db", IfLost: appspec.IfLostWait}}
		}, crash, "volume db"},
		"leader":         {func(*safetyCheck) {}, api.ChaosRequest{Fault: api.LeaderKilled}, ""},
		"no spare voter": {func(b *safetyCheck) { b.votes = api.Votes{All: 2, Able: 2} }, api.ChaosRequest{Fault: api.LeaderKilled}, "2 of 2 voters"},
	} {
		t.Run(name, func(t *testing.T) {
			b := healthyCluster()
			c.change(&b)
			err := b.checkStable()
			if err == nil && c.order.Fault == api.LeaderKilled {
				err = b.checkLeaderLoss()
			} else if err == nil {
				var row fsm.Container
				if row, err = b.chooseContainer(c.order); err == nil && row.Number != max(1, c.order.Number) {
					t.Errorf("chose the wrong container %s/%d", row.Service, row.Number)
				}
			}
			if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("got %v, want %q", err, c.want)
			}
			if err != nil && !errors.Is(err, api.ErrUnsafeFault) && !errors.Is(err, fsm.ErrNoSuchRow) && !errors.Is(err, fsm.ErrNoSuchService) {
				t.Errorf("unexpected kind of error: %v", err)
			}
		})
	}
}

// healthyCluster has three nodes with one healthy container each.
func healthyCluster() safetyCheck {
	v := &fsm.State{Level: fsm.NewestLevel, Services: []fsm.Service{{
		Name: "acts", Revisions: []fsm.Revision{{Number: 1, Build: 1, Outcome: fsm.Good}}, Decision: fsm.Decision{Desired: 3},
	}}}
	for i, id := range []string{"n1", "n2", "n3"} {
		v.Nodes = append(v.Nodes, fsm.Node{ID: id, Status: fsm.NodeAlive})
		v.Containers = append(v.Containers, fsm.Container{Service: "acts", Number: i + 1, Node: id, Status: true, Desired: fsm.Running, Observed: fsm.Running, Build: 1})
	}
	return safetyCheck{state: v, votes: api.Votes{All: 3, Able: 3, MayLose: 1}, upgrade: api.Upgrade{Level: v.Level, To: v.Level}}
}
