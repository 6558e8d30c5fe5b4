package apply

import (
	"slices"
	"testing"

	"orch/cmd/orchctl/compose"
	"orch/fsm/appspec"
)

func TestIsolatedBuildKeepsItsPlainNameOnlyIfNeeded(t *testing.T) {
	a := newTestApplier(t, nil)
	a.projects.isolated = []string{"shop"}
	own := compose.ProjectImageName("shop", "app")
	for _, c := range []struct {
		project, laterDockerfile string
		want                     []string
	}{
		{"shop", "FROM scratch\nUSER app\n", []string{own}},
		{"shop", "from app:latest AS base\n", []string{"app", own}},
		{"shop", "ARG BASE=\"app\"\nFROM $BASE\n", []string{"app", own}},
		{"shop", "FROM scratch\nCOPY --from=app /a /a\n", []string{"app", own}},
		{"blog", "FROM scratch\n", []string{"app"}},
	} {
		builds := imageBuilds{{Image: "app"}, {Image: "later", Recipe: compose.Recipe{InlineDockerfile: c.laterDockerfile}}}
		b := a.withLocalNames(builds, 0, []appspec.Spec{{Project: c.project, Image: "app"}})
		if got := append([]string{b.Image}, b.Tags...); !slices.Equal(got, c.want) {
			t.Errorf("%s, before %q: names = %v, want %v", c.project, c.laterDockerfile, got, c.want)
		}
	}
}
