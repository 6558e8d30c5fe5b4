package fsm

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

func drawDeploymentRequest(t *rapid.T, h ProjectHistory) *DeploymentRequest {
	r := &DeploymentRequest{ID: oneOf(t, "", "r1", "r2", "r3"), Command: oneOf(t, CommandApply, CommandRestart),
		Why: drawReason(t), Remaining: oneOf(t, nil, nil, []string{}, []string{"web"}, []string{"acts", "seed"})}
	if n := len(h.Checkpoints); n > 0 {
		r.Checkpoint = maybeStale(t, h.Checkpoints[n-1].ID)
	}
	return oneOf(t, r, r, r, nil)
}

// drawDeploymentCommand draws a command that records or undoes a deployment of shop. spec is of that project.
func drawDeploymentCommand(t *rapid.T, s *State, spec appspec.Spec) Command {
	h, project := s.History("shop"), oneOf(t, "shop", "shop", "shop", "shop", "shop", "")
	sv, _ := s.Service(spec.Name)
	base, left, request := maybeStale(t, h.Latest().Number), sv.Newest().Number, drawDeploymentRequest(t, h)
	to := oneOf(t, h.Latest().Undo, base-1, base-1, uint64(drawUniform(t, int(base)+2)))
	checkpoint := oneOf(t, append([]Checkpoint{{}}, h.Checkpoints...)...).ID
	volumes := oneOf(t, nil, []string{"db"}, []string{"db"}, []string{"db", "files", "db"}, []string{""})
	put := PutService{Spec: spec, Restart: oneOf(t, "", "", "", fmt.Sprint(s.Applied)), Deployment: request}
	withData := BeginDataRollback{Project: project, To: to, Base: base, Volumes: oneOf(t, nil, volumes)}
	env := SetEnv{Request: oneOf(t, "", "r5", fmt.Sprint(s.Applied))}
	for _, name := range oneOf(t, []string{spec.Name}, []string{"db", "seed", "web"}, []string{"web", spec.Name}) {
		changed, _ := s.Service(name)
		env.Services = append(env.Services, ServiceEnv{Service: name, Base: maybeStale(t, changed.Newest().Number),
			Values: oneOf(t, nil, map[string]string{}, map[string]string{"A": "1"}, map[string]string{"A": "2"})})
	}
	return oneOf[Command](t, put, put, put, withData, withData, withData, env, env,
		RemoveService{Name: oneOf(t, spec.Name, "seed"), Deployment: request},
		RollBack{Service: spec.Name, Left: left, To: left - 1, Failed: coin.Draw(t, "failed"), Deployment: request},
		EndRollout{Service: spec.Name, Revision: left, Outcome: oneOf(t, Good, Good, Failed)},
		StopService{Service: spec.Name, Stopped: coin.Draw(t, "stopped")},
		RollBackProject{Project: project, To: to, Base: base, Atomic: coin.Draw(t, "atomic"),
			Request: oneOf(t, "", "r4")},
		BeginCheckpoint{Project: project, Request: fmt.Sprint(s.Applied), Volumes: volumes, Timeout: 1e9},
		CancelCheckpoint{Project: project, ID: checkpoint, Reason: drawReason(t)},
		ReportCheckpoint{Project: project, ID: checkpoint, Key: "db", Node: "n2", Error: drawReason(t),
			Failures: drawUniform(t, 3), Lost: coin.Draw(t, "lost")},
		AdvanceDataRollback{Project: project, Index: maybeStale(t, h.Rollback.Index), Failure: drawReason(t)})
}

// Whatever users do meanwhile, every service stays stopped while the data are saved and replaced. shopCluster
// checks each command as well.
func TestNothingRunsWhileDataAreReplaced(t *testing.T) {
	start := failedTwice(t)
	restored := 0
	rapid.Check(t, func(t *rapid.T) {
		c := &shopCluster{State: start.State, t: t}
		c.do(c.withDataTo(1))
		for range 45 {
			next := nextShopCommand(c.State)
			if version := 1 + drawUniform(t, 2); next == nil || drawUniform(t, 4) == 0 {
				spec := oneOf(t, shopWeb(version), shopSeed(version), shopStore("db", version))
				next = drawDeploymentCommand(t, c.State, spec)
			}
			if c.try(next) == nil && isCommand[FinishRestore](next) {
				restored++
			}
			phase := c.history().Rollback.Phase
			running := slices.ContainsFunc(c.Services, func(sv Service) bool { return !c.ServiceAtRest(sv) })
			if running && (phase == RollbackSaving || phase == RollbackRestoring) {
				t.Fatalf("after %#v, a service may run in phase %s", next, phase)
			}
		}
	})
	if restored == 0 {
		t.Error("no log restored a volume")
	}
}

// Only SetEnv and the failure of a rollout change variables, and the revisions of one build never disagree on them,
// unless it has no container any more.
func TestOnlySetEnvAndFailuresChangeVariables(t *testing.T) {
	start := newShop(t, shopSeed(1))
	rapid.Check(t, func(t *rapid.T) {
		c := &shopCluster{State: start.State, t: t}
		for range 15 {
			version := 1 + drawUniform(t, 2)
			spec := oneOf(t, shopWeb(version), shopSeed(version), shopStore("db", version))
			before, next := c.State, drawDeploymentCommand(t, c.State, spec)
			_ = c.try(next)
			rollBack, _ := next.(RollBack)
			for _, sv := range c.Services {
				old, _ := before.Service(sv.Name)
				if !appspec.SameEnvSet(old.Spec, sv.Spec) && !isCommand[SetEnv](next) && !rollBack.Failed &&
					!old.Removing {
					t.Fatalf("%#v changed the variables of %s to %v", next, sv.Name, sv.Spec.EnvSet)
				}
				for _, r := range sv.Revisions {
					if r.Build == sv.Newest().Build && !appspec.SameEnvSet(r.Spec, sv.Spec) && !sv.Spec.RunOnce {
						t.Fatalf("after %#v, %s keeps the containers of revision %d", next, sv.Name, r.Number)
					}
				}
			}
		}
	})
}
