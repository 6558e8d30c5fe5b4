package apply

import (
	"fmt"
	"strings"
	"testing"

	"orch/cmd/orchctl/compose"
	"orch/fsm/appspec"
)

func TestOrderOfMigrationsAndTheirCode(t *testing.T) {
	service := func(name, image string, dependencies ...string) appspec.Spec {
		s := appspec.Spec{Name: name, Image: image, DependsOn: map[string]string{}}
		for _, dependency := range dependencies {
			s.DependsOn[dependency] = appspec.ConditionStarted
		}
		return s
	}
	migrating := func(name, image string, dependencies ...string) appspec.Spec {
		s := service(name, image, dependencies...)
		s.Before = []string{"migrate"}
		return s
	}
	builds := []compose.Build{
		{Image: "shop-web", Recipe: compose.Recipe{Context: "/shop"}},
		{Image: "shop-jobs", Recipe: compose.Recipe{Context: "/shop"}},
		{Image: "shop-ui", Recipe: compose.Recipe{Context: "/shop/ui"}},
	}

	for name, tt := range map[string]struct {
		specs []appspec.Spec
		want  string // the order, with what each service waits for
	}{
		"one image": {[]appspec.Spec{service("jobs", "a"), service("db", "b"), migrating("web", "a")},
			"web[] jobs[web] db[]"},
		"one build": {[]appspec.Spec{service("ui", "shop-ui"), service("jobs", "shop-jobs"), migrating("web", "shop-web")},
			"ui[] web[] jobs[web]"},
		"two migrations": {[]appspec.Spec{service("jobs", "a"), migrating("web", "a"), migrating("admin", "a")},
			"admin[] web[] jobs[admin web]"},
		"the migration needs the worker": {[]appspec.Spec{migrating("web", "a", "api"), service("api", "b", "jobs"), service("jobs", "a")},
			"jobs[] api[] web[]"},
		"each migration needs the other's worker": {[]appspec.Spec{migrating("a", "a", "b-jobs"), migrating("b", "b", "a-jobs"),
			service("a-jobs", "a"), service("b-jobs", "b")}, "b-jobs[] a[] a-jobs[a] b[]"},
		"a one-time service": {[]appspec.Spec{{Name: "seed", Image: "a", RunOnce: true}, migrating("web", "a")},
			"seed[] web[]"},
		"another project": {[]appspec.Spec{{Name: "jobs", Image: "a", Project: "blog"}, migrating("web", "a")},
			"jobs[] web[]"},
	} {
		ordered, err := orderForApply(tt.specs, builds)
		migrations := migrationsByService(ordered, builds)

		var got []string
		for _, s := range ordered {
			got = append(got, fmt.Sprintf("%s%v", s.Name, migrations[s.Name]))
		}
		if err != nil || strings.Join(got, " ") != tt.want {
			t.Errorf("%s: order = %v, %v, want %s", name, got, err, tt.want)
		}
	}
}
