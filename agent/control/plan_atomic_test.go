package control

import (
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestAtomicIsFinishedOnceWithinTheScopeOfItsUser(t *testing.T) {
	for user, want := range map[string]struct{ event, image string }{
		"admin": {fsm.EventAtomicRolledBack, "web:1"},
		"ci":    {fsm.EventAtomicRefused, "web:2"},
	} {
		v := &fsm.State{}
		commit := func(now int64, c fsm.Command) {
			t.Helper()
			var err error
			if v, _, err = fsm.Apply(v, v.Applied+1, 1, now, c); err != nil {
				t.Fatalf("%T: %v", c, err)
			}
		}
		commit(0, fsm.InitCluster{ClusterID: "c1", Level: fsm.NewestLevel})
		web := appspec.Spec{Name: "web", Project: "shop", Image: "web:1", Private: true}.WithDefaults()
		web.Mounts = []appspec.Mount{{Source: "/srv", Target: "/srv"}}
		commit(0, fsm.PutService{Spec: web})
		web.Image, web.Mounts = "web:2", nil
		v.Trust.Users = []fsm.User{{Name: "ci", Role: fsm.RoleDeploy, Projects: "shop"}}
		commit(0, fsm.PutService{Spec: web, By: "admin",
			Deployment: &fsm.DeploymentRequest{ID: "a", Command: fsm.CommandApply, Remaining: []string{"worker"}}})
		worker := web
		worker.Name = "worker"
		commit(0, fsm.PutService{Spec: worker, By: user, // it continues the admin's deployment
			Deployment: &fsm.DeploymentRequest{ID: "b", Command: fsm.CommandApply, Atomic: true, Wait: 60e9}})
		v.Trust.Users = nil // the scope outlasts its user

		early, due := planAtomic(v, 59_999), planAtomic(v, 60_000)
		if len(early) != 0 || len(due) != 1 {
			t.Fatalf("%s: plans = %+v and %+v, want one action at the deadline", user, early, due)
		}
		commit(60_000, due[0].Command)
		sv, _ := v.Service("web")
		if e := v.Events[len(v.Events)-1]; e.Kind != want.event || sv.Spec.Image != want.image {
			t.Errorf("%s: image %s after %+v, want %+v", user, sv.Spec.Image, e, want)
		}
		if again := planAtomic(v, 120_000); len(again) != 0 {
			t.Errorf("%s: plan = %+v, want no second attempt", user, again)
		}
	}
}
