package docker

import (
	"errors"
	"testing"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/enginetest"
)

func TestSpareIsUsedOnlyForIdenticalSpec(t *testing.T) {
	t.Parallel()
	b := dockerFixture(t)
	d := b.Engine.(*Engine)
	spare := func(t *testing.T, by *Engine, s engine.Spec) string {
		t.Helper()
		name := s.Name + "-spare"
		t.Cleanup(func() { b.MustKill(t, name) })
		err := by.CreateSpare(t.Context(), name, s)
		c, ierr := d.Inspect(t.Context(), name)
		if err := errors.Join(err, ierr); err != nil || c.State != engine.StateCreated {
			t.Fatalf("the spare is %+v, %v", c, err)
		}
		return c.ID
	}
	t.Run("is started under its final name", func(t *testing.T) {
		s := b.Spec(t)
		former := spare(t, newTestDocker(t), s)
		id := spare(t, d, s)
		b.WantRemoved(t, former)
		s.WaitForSlot, s.StartWhenPortFree = func() error { return nil }, true
		if c := b.MustRun(t, s); c.ID != id || c.Name != s.Name {
			t.Errorf("%+v runs, and the spare was %s", c, id)
		}
		b.MustKill(t, s.Name+"-spare")
		enginetest.WaitForHello(t, enginetest.HostAddr(s), s.Name)
	})
	t.Run("is not used for another spec", func(t *testing.T) {
		s := b.Spec(t)
		spare(t, d, s)
		s.Env = []string{"WHO=another"}
		b.MustRun(t, s)
		enginetest.WaitForHello(t, enginetest.HostAddr(s), "another")
	})
	t.Run("may be removed externally", func(t *testing.T) {
		s := b.Spec(t)
		dockerCLI(t, "rm", spare(t, d, s))
		b.MustRun(t, s)
		enginetest.WaitForHello(t, enginetest.HostAddr(s), s.Name)
	})
	if len(d.spares.byName) > 0 {
		t.Errorf("removed spares are still tracked: %v", d.spares.byName)
	}
}
