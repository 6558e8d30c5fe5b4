package fsm

import (
	"fmt"
	"strings"
	"testing"
)

func TestInvalidLifecycleKeysAreRefused(t *testing.T) {
	s := &State{Services: []Service{
		{Name: "api", Spec: Spec{DependsOn: map[string]string{"db": ConditionStarted}}},
		{Name: "db", Spec: Spec{DependsOn: map[string]string{"web": ConditionStarted}}},
		{Name: "job", Spec: Spec{RunOnce: true}},
		{Name: "old", Removing: true},
	}}
	const conflict = "cannot be set for a service that runs once: remove it, or remove run_once"
	on := func(name, condition string) Spec { return Spec{DependsOn: map[string]string{name: condition}} }
	for _, c := range []struct {
		spec Spec
		want string
	}{
		{on("job", ConditionCompleted), "<nil>"},
		{Spec{RunOnce: true, Restart: "on-failure:3"}, "<nil>"},
		{on("none", "started:optional"), "<nil>"},
		{on("api", "completed:optional"), "api never completes"},
		{on("job", ":optional"), `got ":optional"`},
		{on("web", ConditionStarted), "depends_on.web: a service cannot depend on itself"},
		{on("job", "ready"), `depends_on.job: expected "started", "healthy" or "completed", got "ready"`},
		{on("none", ConditionStarted), "depends_on.none: no such service"},
		{on("old", ConditionStarted), "depends_on.old: no such service"},
		{on("api", ConditionCompleted), "api never completes"},
		{on("api", ConditionHealthy), "dependency cycle web -> api -> db -> web"},
		{Spec{Restart: "no"}, "require run_once: true"},
		{Spec{RunOnce: true, Restart: "always"}, `restart: expected "no"`},
		{Spec{RunOnce: true, Restart: "on-failure:0"}, `restart: expected "no"`},
		{Spec{RunOnce: true, Restart: "3"}, `restart: expected "no"`},
		{Spec{RunOnce: true, Routes: []string{"/"}}, "routes: " + conflict},
		{Spec{RunOnce: true, Health: Health{Type: HealthTCP}}, "health: " + conflict},
		{Spec{RunOnce: true, Scale: Scale{Max: 3}}, "does not autoscale"},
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
	if level, key := RequiredLevel(PutService{Spec: Spec{DependsOn: map[string]string{"db": "healthy:optional"}}}); level != ProjectLevel {
		t.Errorf("level = %d for %q, want %d", level, key, ProjectLevel)
	}
}
