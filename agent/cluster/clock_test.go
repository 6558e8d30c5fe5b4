package cluster

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

func TestClockFollowsTheLogNotTheMachine(t *testing.T) {
	start := time.Now()
	wall := start.UnixMilli()
	c := newClock(start)

	c.observe(wall-3_600_000, replayedStamp, start) // replay of an hour ago
	if got := c.timestampAt(start); got != wall {
		t.Errorf("after a replay: stamp %d, want the machine's %d", got, wall)
	}
	// A leader whose system clock is an hour behind still sets the cluster's time.
	c.observe(wall-3_600_000, liveStamp, start)
	if got, want := c.timestampAt(start.Add(1500*time.Millisecond)), wall-3_600_000+1500; got != want {
		t.Errorf("after a live entry: stamp %d, want %d", got, want)
	}
	// Entries arrive late by the time that their commit took. That must not set the clock back.
	stamp := c.timestampAt(start)
	now := start
	for range 1000 {
		now = now.Add(20 * time.Millisecond)
		c.observe(c.timestampAt(now.Add(-5*time.Millisecond)), liveStamp, now)
	}
	if got, want := c.timestampAt(now), stamp+20_000; got != want {
		t.Errorf("after 1,000 late entries the clock is at %d, want %d", got, want)
	}
	// A leader that is ahead moves the clock forward.
	c.observe(stamp+60_000, liveStamp, now)
	if got := c.timestampAt(now); got != stamp+60_000 {
		t.Errorf("stamp %d, want the leader's %d", got, stamp+60_000)
	}
}

func TestClockNeverGoesBackAfterReplay(t *testing.T) {
	start := time.Now()
	c := newClock(start)
	ahead := start.UnixMilli() + 60_000
	c.observe(ahead, replayedStamp, start)
	if got := c.timestampAt(start); got != ahead {
		t.Errorf("stamp %d, want %d: time must not go back", got, ahead)
	}
}

// A node whose system clock is ahead restarts within the same term. If it became the leader with
// its own time, the autoscaling window would be empty.
func TestRestartedNodeTakesTheClustersTime(t *testing.T) {
	now := time.Now()
	m := &stateMachine{Store: fsm.NewStore(), clock: newClock(now)}
	last, theirs := m.View().Applied+1, now.Add(-5*time.Minute).UnixMilli()
	m.lastTerm.Store(1)
	m.lastIndex.Store(last)
	data, err := fsm.Encode(theirs, fsm.Note{What: "polled"})
	if err != nil {
		t.Fatal(err)
	}
	if m.Apply(last, 1, data); m.clock.Now() < now.UnixMilli() {
		t.Error("an entry from before the start has set the time")
	}
	if m.Apply(last+1, 1, data); m.clock.Now()-theirs > time.Minute.Milliseconds() {
		t.Errorf("%d ms ahead of the cluster", m.clock.Now()-theirs)
	}
}

// A node that starts in an idle cluster gets no new entry to set its clock by.
func TestClockIsSetFromTheLeadersReport(t *testing.T) {
	now := time.Now()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		json.NewEncoder(w).Encode(api.Report{Node: "n1", AppliedIndex: 7, Now: time.Now().UnixMilli()})
	}))
	defer server.Close()
	leader := api.NewClient(server.Listener.Addr().String(), nil)
	defer leader.Close()
	behind := newClock(now)
	behind.observe(now.Add(-time.Hour).UnixMilli(), liveStamp, now)
	for name, c := range map[string]*Clock{
		"its newest entry is old": behind,
		"its machine is ahead":    {timestamp: now.Add(time.Hour).UnixMilli(), since: now},
	} {
		if index, err := (&Peers{clock: c}).queryAppliedIndex(t.Context(), leader); err != nil || index == 0 {
			t.Fatalf("index %d, %v", index, err)
		}
		if off := time.Since(time.UnixMilli(c.Now())); off.Abs() > time.Minute {
			t.Errorf("%s: off by %s", name, off)
		}
	}
}

// An older leader reports no time, which must not be read as 1970.
func TestMissingLeaderTimeIsIgnored(t *testing.T) {
	older := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"node": "n1", "applied_index": 7}`)
	}))
	defer older.Close()
	leader := api.NewClient(older.Listener.Addr().String(), nil)
	defer leader.Close()
	now := time.Now()
	p := &Peers{clock: newClock(now)}
	if index, err := p.queryAppliedIndex(t.Context(), leader); err != nil || index != 7 {
		t.Fatalf("index %d, %v", index, err)
	}
	if got := p.clock.timestampAt(now); got != now.UnixMilli() {
		t.Errorf("stamp %d, want the machine's %d", got, now.UnixMilli())
	}
}
