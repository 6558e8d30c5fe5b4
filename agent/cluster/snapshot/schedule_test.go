package snapshot

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"
)

// Only the leader writes, and a new leader continues the schedule of the previous one.
func TestLeaderWritesAtTheInterval(t *testing.T) {
	dir := t.TempDir()
	v := testState(t)
	synctest.Test(t, func(t *testing.T) {
		n := &fakeSource{v: v}
		x := newTestSchedule(n, dir)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- x.Run(ctx) }()
		advance := func(d time.Duration) { <-time.After(d); synctest.Wait() }

		advance(3 * time.Hour)
		if got := listSnapshots(t, dir); len(got) != 0 {
			t.Fatalf("a follower wrote %v", got)
		}
		n.isLeader.Store(true)
		advance(2 * time.Second)
		if got := listSnapshots(t, dir); len(got) != 1 {
			t.Fatalf("a new leader without a previous snapshot wrote %v, want one file", got)
		}
		if what, in, ok := x.Next(); !ok || in < 59*time.Minute || what != "write a snapshot file to "+dir {
			t.Errorf("next: %q in %s, %t", what, in, ok)
		}
		advance(30 * time.Minute)
		n.isLeader.Store(false) // another node takes over half an hour before the next snapshot
		advance(2 * time.Second)
		n.isLeader.Store(true)
		advance(10 * time.Minute)
		if got := listSnapshots(t, dir); len(got) != 1 {
			t.Fatalf("the new leader ignored the time of the last snapshot: %v", got)
		}
		advance(21 * time.Minute)
		if got := listSnapshots(t, dir); len(got) != 2 {
			t.Fatalf("not written when due: %v", got)
		}
		advance(5 * time.Hour)
		got := listSnapshots(t, dir)
		if len(got) != 3 {
			t.Fatalf("kept %v", got)
		}
		b, err := os.ReadFile(got[2])
		if err != nil {
			t.Fatal(err)
		}
		if m, _, err := Read(bytes.NewReader(b)); err != nil || m.Index != 4 || m.Name() != filepath.Base(got[2]) {
			t.Errorf("newest snapshot = %+v, %v; want index 4 and a matching name", m, err)
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
}

// An unwritable destination is reported with the time of the first failure, and is used again once
// it is writable.
func TestFailureIsReportedUntilFixed(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "in-the-way")
	if err := os.WriteFile(dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	v := testState(t)
	synctest.Test(t, func(t *testing.T) {
		n := &fakeSource{v: v}
		n.isLeader.Store(true)
		x := newTestSchedule(n, dir)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- x.Run(ctx) }()
		begin := time.Now()
		<-time.After(10 * time.Minute)
		synctest.Wait()
		reason, since := x.Impaired()
		if reason == "" || since.Sub(begin) > 2*time.Second {
			t.Errorf("impaired %q since %s", reason, since.Sub(begin))
		}
		if err := os.Remove(dir); err != nil {
			t.Fatal(err)
		}
		<-time.After(retryAfter + 2*time.Second)
		synctest.Wait()
		if reason, _ := x.Impaired(); reason != "" || len(listSnapshots(t, dir)) != 1 {
			t.Errorf("impaired %q, files %v", reason, listSnapshots(t, dir))
		}
		cancel()
		<-ended
	})
}

// TestFutureDatedFilesDoNotBlockSnapshots checks that snapshots are still written and kept if a
// wrong clock dated files in the future, or if this node's clock is set back.
func TestFutureDatedFilesDoNotBlockSnapshots(t *testing.T) {
	dir := t.TempDir()
	v := testState(t)
	synctest.Test(t, func(t *testing.T) {
		for i := range 3 {
			m := Meta{ClusterID: v.ClusterID, TakenAt: time.Now().AddDate(10, 0, i), Index: 3}
			if err := os.WriteFile(filepath.Join(dir, m.Name()), nil, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		n := &fakeSource{v: v}
		n.isLeader.Store(true)
		x := newTestSchedule(n, dir)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- x.Run(ctx) }()
		advance := func(d time.Duration) { <-time.After(d); synctest.Wait() }
		current := func() (list []string) {
			for _, f := range listSnapshots(t, dir) {
				if at, err := time.Parse(timestampLayout, nameTimestamp(filepath.Base(f))); err != nil || !at.After(time.Now()) {
					list = append(list, f)
				}
			}
			return list
		}
		for want := 1; want <= 3; want++ {
			advance(2 * time.Second)
			if got := current(); len(got) != want || len(listSnapshots(t, dir)) != 3 {
				t.Fatalf("current files = %v, all files = %v", got, listSnapshots(t, dir))
			}
			advance(time.Hour)
		}
		x.recordResult(time.Now().Add(48*time.Hour), nil) // as recorded before the clock was set back
		before := current()
		advance(2 * time.Second)
		if got := current(); len(got) != 3 || got[2] == before[2] {
			t.Errorf("after the clock was set back: %v, before %v", got, before)
		}
		cancel()
		<-ended
	})
}
