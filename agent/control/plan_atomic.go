package control

import (
	"fmt"

	"orch/agent/api/scope"
	"orch/fsm"
)

// planAtomic finishes each 'apply --atomic' that has succeeded, or that has failed or passed its deadline while no
// orchctl is there to roll it back.
func planAtomic(v *fsm.State, now int64) []Action {
	var plan []Action
	for _, h := range v.Histories {
		if !v.AtomicDue(h.Project, now) {
			continue
		}
		c := fsm.FinishAtomic{Project: h.Project, Base: h.Latest().Number}
		if err := checkAtomicScope(v, h); err != nil {
			c.Refusal = err.Error()
		}
		plan = append(plan, Action{c, fmt.Sprintf("deployment %d has ended or passed its deadline", c.Base)})
	}
	return limitActions(plan)
}

// checkAtomicScope refuses a rollback that the deadline's user could not ask for, such as one to a host path.
func checkAtomicScope(v *fsm.State, h fsm.ProjectHistory) error {
	projects := h.Latest().DeadlineScope
	to, err := v.AtomicTarget(h.Project)
	if projects == "" || err != nil { // the state machine finds that error too
		return nil
	}
	return scope.New(v, projects).CheckCommand(fsm.RollBackProject{Project: h.Project, To: to.Number})
}
