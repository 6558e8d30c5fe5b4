package fsm

import (
	"fmt"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func TestInvalidLifecycleKeysAreRefused(t *testing.T) {
	s := &State{Services: []Service{
		{Name: "api", Spec: appspec.Spec{DependsOn: map[string]string{"db": appspec.ConditionStarted}}},
		{Name: "db", Spec: appspec.Spec{DependsOn: map[string]string{"web": appspec.ConditionStarted}}},
		{Name: "job", Spec: appspec.Spec{RunOnce: true}},
		{Name: "old", Removing: true},
	}}
	const conflict = "cannot be set for a service that runs once: remove it, or remove run_once"
	on := func(name, condition string) appspec.Spec {
		return appspec.Spec{DependsOn: map[string]string{name: condition}}
	}
	for _, c := range []struct {
		spec appspec.Spec
		want string
	}{
		{on("job", appspec.ConditionCompleted), "<nil>"},
		{appspec.Spec{RunOnce: true, Restart: "on-failure:3"}, "<nil>"},
		{on("none", "started:optional"), "<nil>"},
		{on("api", "completed:optional"), "api never completes"},
		{on("job", ":optional"), `got ":optional"`},
		{on("web", appspec.ConditionStarted), "depends_on.web: a service cannot depend on itself"},
		{on("job", "ready"), `depends_on.job: expected "started", "healthy" or "completed", got "ready"`},
		{on("none", appspec.ConditionStarted), "depends_on.none: no such service"},
		{on("old", appspec.ConditionStarted), "depends_on.old: no such service"},
		{on("api", appspec.ConditionCompleted), "api never completes"},
		{on("api", appspec.ConditionHealthy), "dependency cycle web -> api -> db -> web"},
		{appspec.Spec{Restart: "no"}, "require run_once: true"},
		{appspec.Spec{RunOnce: true, Restart: "always"}, `restart: expected "no"`},
		{appspec.Spec{RunOnce: true, Restart: "on-failure:0"}, `restart: expected "no"`},
		{appspec.Spec{RunOnce: true, Restart: "3"}, `restart: expected "no"`},
		{appspec.Spec{RunOnce: true, Routes: []string{"/"}}, "routes: " + conflict},
		{appspec.Spec{RunOnce: true, Health: appspec.Health{Type: appspec.HealthTCP}}, "health: " + conflict},
		{appspec.Spec{RunOnce: true, Scale: appspec.Scale{Max: 3}}, "does not autoscale"},
	} {
		c.spec.Name, c.spec.Image = "web", "web:1"
		err := c.spec.WithDefaults().Validate()
		if err == nil {
			err = s.CheckDependencies(c.spec)
		}
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("error = %v, want %q", err, c.want)
		}
	}
}

func TestOptionalDependencyRequiresLevel18(t *testing.T) {
	if level, key := RequiredLevel(PutService{Spec: appspec.Spec{DependsOn: map[string]string{"db": "healthy:optional"}}}); level != ProjectLevel {
		t.Errorf("level = %d for %q, want %d", level, key, ProjectLevel)
	}
}
