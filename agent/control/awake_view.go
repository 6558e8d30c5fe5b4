package control

import (
	"slices"
	"time"

	"orch/fsm"
)

// sleeperPassInterval is how often an idle plan looks at sleeping previews while the state does not change.
const sleeperPassInterval = 30 * time.Second

type planFunc = func(v *fsm.State, now int64) []Action

// skipSleepers makes a plan cheap in an idle cluster with many sleeping previews. While nothing changes,
// it only tries the plan on a view without them. Every action comes from the whole state.
func (t *leaderTerm) skipSleepers(plan planFunc) planFunc {
	var idleAt uint64 // Changed of the last whole state, if its plan was empty
	var next int64
	return func(v *fsm.State, now int64) []Action {
		if v.Changed == idleAt && now < next {
			if awake := t.awakeView(v); awake != v && len(plan(awake, now)) == 0 {
				return nil
			}
		}
		actions := plan(v, now)
		idleAt, next = v.Changed, now+sleeperPassInterval.Milliseconds()
		if len(actions) > 0 {
			next = 0
		}
		return actions
	}
}

// awakeView returns v without the services and the idle volumes of sleeping previews, or v if there are none.
func (t *leaderTerm) awakeView(v *fsm.State) *fsm.State {
	if !slices.ContainsFunc(v.Projects, func(p fsm.Project) bool { return p.Preview.Sleep.Asleep }) {
		return v
	}
	if cached := t.awake.Load(); cached != nil && cached[0] == v {
		return cached[1]
	}
	awake := *v
	awake.Services = nil
	for i := range v.Services {
		if sv := &v.Services[i]; !sv.Asleep || len(v.Rows(sv.Name)) > 0 {
			awake.Services = append(awake.Services, *sv)
		}
	}
	awake.Volumes = slices.DeleteFunc(slices.Clone(v.Volumes), v.VolumeSleeps)
	t.awake.Store(&[2]*fsm.State{v, &awake})
	return &awake
}
