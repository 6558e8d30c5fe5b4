package auth

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// Failures are logged once a minute. Past the limit, even a valid token has to wait.
func TestFailedJoinsAreRateLimited(t *testing.T) {
	var out bytes.Buffer
	now := time.Unix(1e9, 0)
	r := NewRejections(slog.New(slog.NewTextHandler(&out, nil)), func() time.Time { return now })
	wrong := fmt.Errorf("%w: the token", fsm.ErrRefused)
	try := func(from string, result error) time.Duration {
		ended, wait, _ := r.countJoin(from)
		if ended != nil {
			ended(result)
		}
		return wait
	}
	for i := range 10_000 {
		if wait := try("192.0.2.7:1234", wrong); (wait > 0) != (i >= maxFailedJoins) {
			t.Fatalf("attempt %d: %v", i, wait)
		}
	}
	now = now.Add(20 * time.Second)
	if wait := try("192.0.2.7:1", nil); wait != 40*time.Second {
		t.Errorf("a valid token from that address waits %s, want 40s", wait)
	}
	if wait := try("192.0.2.8:1234", nil); wait != 0 {
		t.Errorf("another address waits %s", wait)
	}
	if n := strings.Count(out.String(), "\n"); n != 1 {
		t.Errorf("%d lines:\n%s", n, out.String())
	}
	now = now.Add(40 * time.Second)
	if wait := try("192.0.2.7:1234", wrong); wait != 0 {
		t.Errorf("still waits %s after the announced time", wait)
	}
	if n := strings.Count(out.String(), "\n"); n != 2 || !strings.Contains(out.String(), "count=10001") {
		t.Errorf("%d lines:\n%s", n, out.String())
	}
	for range 10 * maxFailedJoins { // successes, and failures that the client did not cause
		for _, result := range []error{nil, api.ErrNoLeader, api.ErrUnknown, api.ErrUnreachable} {
			if wait := try("192.0.2.9:1", result); wait != 0 {
				t.Fatalf("%v costs %s", result, wait)
			}
		}
	}
	for i := range maxFailedJoins { // one IPv6 network counts as one address
		try(fmt.Sprintf("[2001:db8::%d]:1", i), wrong)
	}
	if try("[2001:db8::ffff]:1", wrong) == 0 || try("[2001:db8:0:1::1]:1", wrong) != 0 || try("[::ffff:192.0.2.8]:1", nil) != 0 {
		t.Error("addresses are grouped into the wrong networks")
	}
	for i := range 3 * maxAddresses { // memory is bounded, and no new address is locked out
		if wait := try(fmt.Sprintf("10.%d.%d.%d:1", i>>16, i>>8&255, i&255), wrong); wait != 0 {
			t.Fatalf("address %d waits %s", i, wait)
		}
	}
	if len(r.joins) > maxAddresses || len(r.order) != len(r.joins) {
		t.Errorf("%d addresses are remembered", len(r.joins))
	}
}

// Concurrent joins have their own limit, so that they cannot bypass the one on failures, and a rack
// that starts together does not count as guessing.
func TestConcurrentJoinsAreLimited(t *testing.T) {
	n := NewRejections(slog.New(slog.DiscardHandler), time.Now)
	var inProgress []func(error)
	for range maxConcurrentJoins {
		ended, err := n.BeginJoin("192.0.2.7:1")
		if err != nil {
			t.Fatal(err)
		}
		inProgress = append(inProgress, ended)
	}
	if _, err := n.BeginJoin("192.0.2.7:2"); !errors.Is(err, api.ErrTooMany) || !strings.Contains(err.Error(), "in progress: wait 1s") {
		t.Errorf("one more at once: %v", err)
	}
	for i, ended := range inProgress {
		ended([]error{nil, context.Canceled, api.ErrNoLeader}[i%3])
	}
	again, err := n.BeginJoin("192.0.2.7:3")
	if err != nil {
		t.Fatalf("after those: %v", err)
	}
	again(nil)
	for range maxFailedJoins {
		ended, err := n.BeginJoin("192.0.2.7:4")
		if err != nil {
			t.Fatal(err)
		}
		ended(fsm.ErrRefused)
	}
	if _, err := n.BeginJoin("192.0.2.7:5"); !errors.Is(err, api.ErrTooMany) || !strings.Contains(err.Error(), "have failed within") {
		t.Errorf("after as many that failed: %v", err)
	}
}
