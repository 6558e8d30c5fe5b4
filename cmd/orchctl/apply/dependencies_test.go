package apply

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm/appspec"
)

func specDependingOn(name string, others ...string) appspec.Spec {
	spec := appspec.Spec{Name: name, Project: "shop", DependsOn: map[string]string{}}
	for _, other := range others {
		spec.DependsOn[other] = appspec.ConditionStarted
	}
	return spec
}

func TestDependenciesAreAppliedFirst(t *testing.T) {
	specs := []appspec.Spec{specDependingOn("web", "job", "elsewhere"), specDependingOn("cache"), specDependingOn("job", "db"), specDependingOn("db")}
	ordered, err := orderByDependencies(specs)
	var names []string
	for _, spec := range ordered {
		names = append(names, spec.Name)
	}
	if got := strings.Join(names, " "); err != nil || got != "db job web cache" {
		t.Errorf("order = %s, %v; want db job web cache", got, err)
	}
	specs[3] = specDependingOn("db", "job")
	if _, err := orderByDependencies(specs); !strings.Contains(fmt.Sprint(err), "cycle job -> db -> job") {
		t.Errorf("error = %v, want the cycle", err)
	}
}

func TestDependenciesFollowSeparatedNames(t *testing.T) {
	file := specFile{specs: []appspec.Spec{specDependingOn("web", "db", "cache"), specDependingOn("db")}}
	named := resolveNames(file, api.Owners{Services: map[string]string{"db": "blog"}}, false)
	if got := fmt.Sprint(named.specs[0].DependsOn); got != "map[cache:started shop-db:started]" {
		t.Errorf("depends_on = %s, want cache and shop-db", got)
	}
}
