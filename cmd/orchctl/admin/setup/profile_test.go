package setup

import (
	"strings"
	"testing"
)

func TestPlanChoosesProfile(t *testing.T) {
	const member = `status={"cluster_id":"ours"}` + "\n"
	const cloud, wan = "--profile cloud", "--profile wan"
	for name, c := range map[string]struct {
		facts, want [2]string
		warnings    int
	}{
		"new cluster":       {want: [2]string{cloud, cloud}},
		"user's choice":     {facts: [2]string{"", "options=" + wan}, want: [2]string{wan, ""}},
		"interrupted":       {facts: [2]string{"options=" + cloud}, want: [2]string{"", cloud}},
		"added to lan":      {facts: [2]string{member}},
		"added to wan":      {facts: [2]string{member + "options=--profile=wan"}, want: [2]string{"", wan}},
		"member's drop-in":  {facts: [2]string{member + "own_unit=yes\narguments=" + wan}, want: [2]string{"", wan}},
		"members differ":    {facts: [2]string{member + "options=" + cloud, member}},
		"added with others": {facts: [2]string{member, "options=" + wan}, warnings: 1},
		"added with a unit": {facts: [2]string{member + "options=" + cloud, "own_unit=yes"}, warnings: 1},
	} {
		first, second := newMachine(t, 1, c.facts[0]), newMachine(t, 2, c.facts[1])
		makePlan([]*machine{first, second}, testRelease, Config{})

		got := [2]string{strings.Join(first.newOptions, " "), strings.Join(second.newOptions, " ")}
		if got != c.want || len(second.warnings) != c.warnings {
			t.Errorf("%s: options %q, warnings %q; want %q, %d", name, got, second.warnings, c.want, c.warnings)
		}
	}
}
