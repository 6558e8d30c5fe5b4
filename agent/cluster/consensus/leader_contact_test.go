package consensus

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestContactResumesOnlyAfterASilence(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, nil)
		follower := c.others(c.leader())[0]
		first := follower.ContactResumed()
		time.Sleep(time.Minute)
		if got := follower.ContactResumed(); first.IsZero() || !got.Equal(first) {
			t.Errorf("in an idle cluster, contact resumed at %v, want it unchanged since %v", got, first)
		}

		follower.gate.block()
		time.Sleep(time.Second)
		back := time.Now()
		follower.gate.unblock()
		time.Sleep(time.Second)
		if got := follower.ContactResumed(); got.Before(back) {
			t.Errorf("after a silence, contact resumed at %v, want %v or later", got, back)
		}
	})
}
