package membership

import (
	"errors"
	"testing"
	"testing/synctest"

	"orch/scripts/testutil"
)

func TestConflictsReportsDuplicateID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := startThreeNodes(t, nil)
		duplicate, err := New(c.config("b", "127.0.0.9"))
		if err != nil {
			t.Fatal(err)
		}
		if err := duplicate.Run(t.Context(), c.seeds); !errors.Is(err, ErrDuplicate) {
			t.Fatalf("Run = %v, want ErrDuplicate", err)
		}
		var got Conflict
		testutil.WaitFor(t, "a reports the conflict", func() bool {
			select {
			case got = <-n[0].Conflicts():
				return true
			default:
				return false
			}
		})
		if want := (Conflict{ID: "b", Addr: n[1].Addr(), Other: duplicate.Addr()}); got != want {
			t.Errorf("conflict = %+v, want %+v", got, want)
		}
	})
}
