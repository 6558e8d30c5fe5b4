package compose

import (
	"slices"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func convertExtension(t *testing.T, extension string, cluster Cluster) (Project, error) {
	t.Helper()
	file := "name: shop\nservices:\n  web:\n    image: shop:1\n    x-orch: " + extension + "\n"
	return readFor(t.Context(), "compose.yaml", []byte(file), nil, cluster)
}

func TestTasksKeepTheEntrypointUnlessTheyWereStoredWithout(t *testing.T) {
	const before, job = "{before: [migrate]}", "{jobs: {a: {schedule: '@daily', command: [a]}}}"
	inherit := []string{appspec.InheritEntrypoint}
	stored := func(before, entrypoint []string) Cluster {
		return Cluster{Running: map[string]appspec.Spec{"web": {Name: "web", Project: "shop",
			DefaultsLevel: appspec.ComposeLevel, Before: before, TaskEntrypoint: entrypoint}}}
	}
	withoutEntrypoint := stored([]string{"migrate"}, nil)

	for name, tt := range map[string]struct {
		extension string
		cluster   Cluster
		want      []string
		hasNote   bool
	}{
		"no task":              {"{}", Cluster{}, nil, false},
		"new with before":      {before, Cluster{}, inherit, false},
		"new with a job":       {job, Cluster{}, inherit, false},
		"its first task":       {job, stored(nil, nil), inherit, false},
		"stored without":       {before, withoutEntrypoint, nil, true},
		"another kind of task": {job, withoutEntrypoint, nil, true},
		"it opts in":           {"{before: [migrate], task_entrypoint: [inherit]}", withoutEntrypoint, inherit, false},
		"it opts out":          {`{before: [migrate], task_entrypoint: [""]}`, Cluster{}, []string{""}, false},
		"the key is removed":   {before, stored([]string{"migrate"}, []string{""}), inherit, false},
		"unfinished upgrade":   {before, Cluster{Level: fsm.SafeDefaultsLevel - 1}, nil, true},
	} {
		p, err := convertExtension(t, tt.extension, tt.cluster)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}

		hasNote := strings.Contains(strings.Join(p.Notes, "\n"), "task_entrypoint: [inherit]")
		if got := p.Specs[0].TaskEntrypoint; !slices.Equal(got, tt.want) || hasNote != tt.hasNote {
			t.Errorf("%s: task_entrypoint = %q, note = %t; want %q, %t", name, got, hasNote, tt.want, tt.hasNote)
		}
	}
}

func TestPasswordInAJobsStringIsSealed(t *testing.T) {
	p, err := convertExtension(t, `{jobs: {a: {schedule: '@daily', command: 'dump --password "two words"'}}}`, Cluster{})
	if err != nil {
		t.Fatal(err)
	}

	spec := p.Specs[0]
	stored := spec.Jobs["a"].Command
	want := []string{"dump", "--password", "two words"}
	if slices.Contains(stored, "two words") || !slices.Equal(spec.ExpandSecrets(stored), want) {
		t.Errorf("command = %q with %q, want %q with the password sealed", stored, spec.SecretArgs, want)
	}
}
