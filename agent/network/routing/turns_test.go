package routing

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"orch/fsm"
	"orch/proxy/turns"
	"orch/scripts/testkit/fixture"
)

func TestTurnsResumeAfterTheClockWentBack(t *testing.T) {
	s := fixture.NewStore(t)
	index := s.View().Applied
	propose := func(_ context.Context, c fsm.Command) (any, error) {
		index++
		data, err := fsm.Encode(1, c)
		if err != nil {
			return nil, err
		}
		result := s.Apply(index, 1, data)
		if err, ok := result.(error); ok {
			return nil, err
		}
		return result, nil
	}
	now := time.Now()
	first := NewTurnSource("n1", now, propose, s.View)
	if from, err := first.Take(t.Context(), turns.TakeRequest{Service: "acts", Count: 5, Seq: 1}); err != nil || from != 0 {
		t.Fatalf("first run from %d: %v", from, err)
	}
	if from, err := first.Take(t.Context(), turns.TakeRequest{Service: "acts", Count: 5, Seq: 1}); err != nil || from != 0 {
		t.Errorf("the same again from %d: %v", from, err)
	}
	restarted := NewTurnSource("n1", now.Add(-time.Hour), propose, s.View)
	_, err := restarted.Take(t.Context(), turns.TakeRequest{Service: "acts", Count: 5, Seq: 1})
	if !errors.Is(err, fsm.ErrStale) {
		t.Fatalf("an older epoch took turns: %v", err)
	}
	if from, err := restarted.Take(t.Context(), turns.TakeRequest{Service: "acts", Count: 5, Seq: 1}); err != nil || from != 5 {
		t.Errorf("after the refusal, from %d: %v; want 5", from, err)
	}
}

// Requests that are reported late count in the second in which they were served, from level 10 on.
func TestLateRequestsCountWhenTheyWereServed(t *testing.T) {
	for level, want := range map[int][]fsm.Bucket{
		9:  {{Second: 100, Count: 12}},
		10: {{Second: 70, Count: 6}, {Second: 95, Count: 3}, {Second: 100, Count: 3}},
	} {
		s := fixture.NewStore(t)
		fixture.Apply(t, s, s.View().Applied+1, fsm.SetLevel{Level: level, Seen: 1 << 20})
		v := s.View()
		source := NewTurnSource("n1", time.Now(), func(_ context.Context, c fsm.Command) (result any, err error) {
			v, result, err = fsm.Apply(v, v.Applied+1, 1, 100_000, c)
			return result, err
		}, s.View)
		for i, ago := range []time.Duration{30, 0, 5, 30} {
			if _, err := source.Take(t.Context(), turns.TakeRequest{Service: "acts", Served: 3, Ago: ago * time.Second, Seq: uint64(i + 1)}); err != nil {
				t.Fatal(err)
			}
		}
		if sv, _ := v.Service("acts"); !slices.Equal(sv.Buckets, want) {
			t.Errorf("level %d: %v, want %v", level, sv.Buckets, want)
		}
	}
}
