package service_test

import (
	"context"
	"io"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestEventsAreSelectedByServiceAndTime(t *testing.T) {
	c := clitest.ServeShop(t)
	if out := clitest.MustRun(t, "events", "db/1"); !strings.Contains(out, "placed") || strings.Contains(out, "service-added") {
		t.Errorf("events of db/1:\n%s\nwant only those of the container", out)
	}
	if out := clitest.MustRun(t, "events", "web", "-o", "json"); !strings.Contains(out, `"service":"web"`) || strings.Contains(out, `"db"`) {
		t.Errorf("events of web:\n%s\nwant no others", out)
	}
	if c.View().Stamp > 1e9 {
		t.Fatal("the events of this cluster are expected to date from 1970")
	}
	for since, want := range map[string]bool{"5m": false, "2d": false, "1969-12-01": true, "1": true, "99999": false} {
		if out := clitest.MustRun(t, "events", "--since", since); strings.Contains(out, "service-added") != want {
			t.Errorf("events --since %s:\n%s\nwant events: %t", since, out, want)
		}
	}
	clitest.WantRejected(t, "events none", "no such service")
	clitest.WantRejected(t, "events db/x", "such as web or web/1")
	clitest.WantRejected(t, "events --since recently", `--since "recently": expected`)
}

// pager ends the context at the first write, as --timeout does while a pager waits.
type pager struct{ expire context.CancelFunc }

func (p pager) Write(b []byte) (int, error) {
	p.expire()
	return len(b), nil
}

func TestEventsAreReadBeforeTheyArePrinted(t *testing.T) {
	clitest.ServeShop(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if err := clitest.Execute(ctx, strings.Fields("events -o json"), pager{cancel}, io.Discard); err != nil {
		t.Errorf("events: %v, want no error", err)
	}
}

func TestEventsOfARemovedService(t *testing.T) {
	clitest.ServeTwoCopies(t, false)
	clitest.MustRun(t, "service", "rm", "web", "-p", "staging", "--yes")
	clitest.MustRun(t, "service", "rm", "cache", "-p", "live", "--yes")
	clitest.WantOutput(t, "events cache -p live", "service-added")
	if out := clitest.MustRun(t, "events", "web", "-p", "staging"); !strings.Contains(out, "staging-web") || strings.Contains(out, " web ") {
		t.Errorf("events of web in staging:\n%s\nwant only those of staging-web", out)
	}
	clitest.WantRejected(t, "events cache -p staging", "no such service")
	clitest.WantRejected(t, "events none -p staging -f", "no such service")
}

func TestFollowingEventsEndsCleanlyOnInterrupt(t *testing.T) {
	l := clitest.ServeFakeLeader(t)
	ctx, interrupt := context.WithCancel(t.Context())
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() { done <- clitest.Execute(ctx, []string{"events", "-f", "--since", "2"}, w, io.Discard) }()
	if _, err := l.ProposeHere(ctx, fsm.Note{ID: "x", What: "noted", Reason: "later"}); err != nil {
		t.Fatal(err)
	}
	line := make([]byte, 200)
	n, err := r.Read(line)
	if err != nil || !strings.Contains(string(line[:n]), "noted") || !strings.Contains(string(line[:n]), "later") {
		t.Errorf("%q, %v", line[:n], err)
	}
	interrupt()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
