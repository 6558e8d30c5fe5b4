package fsm

import (
	"testing"

	"orch/fsm/appspec"
)

func TestUnsavedMountsFollowTheLastAppliedComposeFile(t *testing.T) {
	c := newShop(t).atNewestLevel()
	first, second := shopService("app", 1), shopService("app", 2)
	marks := func(mounts appspec.UnsavedMounts) appspec.SpecMarks {
		return appspec.SpecMarks{Compose: true, SafeDefaults: true, UnsavedMounts: mounts}
	}
	const source, moved = ".:/app\n", ".:/srv\n"
	c.do(PutService{Spec: first, Marks: appspec.SpecMarks{Compose: true}}) // as 1.0.0 does

	for _, step := range []struct {
		name     string
		command  Command
		revision uint64
		want     appspec.UnsavedMounts
	}{
		{"an update", PutService{Spec: second, Marks: marks(source)}, 2, source},
		{"a restart", PutService{Spec: second, Restart: "forced"}, 3, source},
		{"a rollback to a revision of 1.0.0", RollBack{Service: "app", Left: 3, To: 1}, 4, source},
		{"an unchanged spec with :ro", PutService{Spec: first, Marks: marks("")}, 4, ""},
		{"an unchanged spec with another mount", PutService{Spec: first, Marks: marks(moved)}, 4, moved},
		{"a rollback", RollBack{Service: "app", Left: 4, To: 3}, 5, source},
	} {
		c.do(step.command)
		if r := c.service("app").Newest(); r.Number != step.revision || r.Marks.UnsavedMounts != step.want {
			t.Errorf("after %s: revision %d has %q, want revision %d with %q",
				step.name, r.Number, r.Marks.UnsavedMounts, step.revision, step.want)
		}
	}
}
