package engine

import (
	"errors"
	"testing"
)

func TestSpareIsUsedOnlyForIdenticalSpec(t *testing.T) {
	t.Parallel()
	b := dockerFixture(t)
	d := b.engineUnderTest.(*Docker)
	spare := func(t *testing.T, by *Docker, s Spec) string {
		t.Helper()
		name := s.Name + "-spare"
		t.Cleanup(func() { b.MustKill(t, name) })
		err := by.CreateSpare(t.Context(), name, s)
		c, ierr := d.Inspect(t.Context(), name)
		if err := errors.Join(err, ierr); err != nil || c.State != stateCreated {
			t.Fatalf("the spare is %+v, %v", c, err)
		}
		return c.ID
	}
	t.Run("is started under its final name", func(t *testing.T) {
		s := b.spec(t)
		former := spare(t, newTestDocker(t), s)
		id := spare(t, d, s)
		b.wantRemoved(t, former)
		s.WaitForSlot, s.StartWhenPortFree = func() error { return nil }, true
		if c := b.MustRun(t, s); c.ID != id || c.Name != s.Name {
			t.Errorf("%+v runs, and the spare was %s", c, id)
		}
		b.MustKill(t, s.Name+"-spare")
		waitForHello(t, hostAddr(s), s.Name)
	})
	t.Run("is not used for another spec", func(t *testing.T) {
		s := b.spec(t)
		spare(t, d, s)
		s.Env = []string{"WHO=another"}
		b.MustRun(t, s)
		waitForHello(t, hostAddr(s), "another")
	})
	t.Run("may be removed externally", func(t *testing.T) {
		s := b.spec(t)
		dockerCLI(t, "rm", spare(t, d, s))
		b.MustRun(t, s)
		waitForHello(t, hostAddr(s), s.Name)
	})
	if len(d.spares.byName) > 0 {
		t.Errorf("removed spares are still tracked: %v", d.spares.byName)
	}
}
