package membership

import (
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"orch/scripts/testkit/testutil"
)

// formatStatuses formats a member table as "id=status ...".
func formatStatuses(table *memberTable) string {
	var all []string
	for _, m := range table.members() {
		all = append(all, m.ID+"="+m.Status)
	}
	return strings.Join(all, " ")
}

func TestMemberTableTransitions(t *testing.T) {
	table := newMemberTable()
	now := time.Unix(1000, 0)
	later := func(d time.Duration) time.Time { return now.Add(d) }
	table.recordAlive("b", "127.0.0.2:1", wireMeta{}, nodeJoined, now)
	table.recordAlive("a", "127.0.0.1:1", wireMeta{}, nodeJoined, now)
	expect := func(want string) {
		t.Helper()
		if got := formatStatuses(table); got != want {
			t.Fatalf("members = %s, want %s", got, want)
		}
	}
	expect("a=alive b=alive")
	table.markSuspects("a", time.Second, later(time.Second))
	expect("a=alive b=alive") // the timeout has not been exceeded, and a node never suspects itself
	table.markSuspects("a", time.Second, later(2*time.Second))
	expect("a=alive b=suspect")
	table.recordAck("b", later(3*time.Second))
	expect("a=alive b=alive")
	table.recordGone("b", later(4*time.Second))
	expect("a=alive b=dead")
	table.recordAck("b", later(5*time.Second)) // a late response does not revive a node
	expect("a=alive b=dead")
	// Neither does late metadata.
	table.recordAlive("b", "127.0.0.2:1", wireMeta{}, metadataUpdated, later(5*time.Second))
	expect("a=alive b=dead")
	table.recordAlive("b", "127.0.0.2:2", wireMeta{Leaving: true}, nodeJoined, later(6*time.Second))
	table.recordGone("b", later(7*time.Second))
	expect("a=alive b=left")
	table.recordGone("unknown", now)
	table.recordAck("unknown", now)
	if since := table.members()[1].Since; !since.Equal(later(7 * time.Second)) {
		t.Errorf("Since = %v, want the time at which b left", since)
	}

	var known, allowed atomic.Bool
	isAllowed := func(m Member) (bool, bool) { return m.ID == "a" || allowed.Load(), known.Load() }
	allowed.Store(true)
	table.prune(isAllowed, later(pruneAfter))
	expect("a=alive b=left")
	known.Store(true)
	table.prune(isAllowed, later(3*pruneAfter)) // b is still allowed
	expect("a=alive b=left")
	allowed.Store(false)
	table.prune(isAllowed, later(8*time.Second))
	expect("a=alive")
}

// memberlist announces a live node only once, so a rejected node must stay in the table.
func TestNodeReappearsWhenAllowedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refuse atomic.Bool
		_, n := startThreeNodes(t, func(cfg *Config) {
			cfg.Allow = func(id, _ string) error {
				if id == "c" && refuse.Load() {
					return errors.New("removed from the cluster")
				}
				return nil
			}
		})
		refuse.Store(true)
		if s := n[0].member("c").Status; s != "" {
			t.Fatalf("a rejected node has status %s, want it to be hidden", s)
		}
		if s := n[2].member("c").Status; s != Alive {
			t.Fatalf("the rejected node sees itself as %q, want alive", s)
		}
		refuse.Store(false)
		if s := n[0].member("c").Status; s != Alive {
			t.Fatalf("status of a node that is allowed again = %q, want alive", s)
		}
	})
}

// Other nodes reach the node but this one does not, because UDP is blocked between the two.
func TestBlockedUDPIsReported(t *testing.T) {
	c := &testCluster{t: t}
	l, err := New(c.config("a", "127.0.0.1"))
	if err != nil {
		t.Fatal(err)
	}
	long := time.Now().Add(-time.Minute)
	l.table.recordAlive("b", "127.0.0.2:7482", wireMeta{}, nodeJoined, long)
	l.table.markSuspects("a", time.Second, long.Add(2*time.Second))
	errs := l.blockedUDPErrors()
	if len(errs) != 1 || !strings.Contains(errs[0].Error(), "127.0.0.2:7482") || !strings.Contains(errs[0].Error(), "UDP") {
		t.Fatalf("errors = %v, want one that names the address and UDP", errs)
	}
	l.cfg.Gone = func(addr string) bool { return addr == "127.0.0.2:7482" }
	if errs := l.blockedUDPErrors(); len(errs) != 0 {
		t.Fatalf("errors for a node that has left = %v, want none", errs)
	}
	l.cfg.Gone = nil
	l.table.recordAck("b", time.Now())
	if errs := l.blockedUDPErrors(); len(errs) != 0 {
		t.Fatalf("errors after a response = %v, want none", errs)
	}
}

func TestDepartedNodeIsNotAnImpairment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, nodes := startThreeNodes(t, nil)
		a := nodes[0]
		gone := a.member("c").Addr
		nodes[2].kill(t)
		testutil.WaitFor(t, "the lost node is reported", func() bool { return impairmentOf(a) != "" })
		cfg := c.config("d", "127.0.0.9")
		var calls atomic.Int32
		cfg.Gone = func(addr string) bool {
			if addr == gone {
				calls.Add(1)
			}
			return addr == gone
		}
		d := c.start(cfg)
		testutil.WaitFor(t, "d has joined and has tried the lost node twice", func() bool { return calls.Load() > 1 && d.member("a").Status == Alive && d.member("b").Status == Alive })
		if err := impairmentOf(d); err != "" {
			t.Errorf("impairment = %v, want none for a node that has left", err)
		}
	})
}

func TestInvalidMetadataDecodesAsEmpty(t *testing.T) {
	for _, b := range []string{"", "{", "null", "[]", `{"a":7}`, "\xff\xfe", strings.Repeat("[", 10000)} {
		if got := decodeMeta([]byte(b)); got != (wireMeta{}) {
			t.Errorf("decodeMeta(%.20q) = %+v, want empty metadata", b, got)
		}
	}
	m := wireMeta{Meta: Meta{API: "1", Raft: "2", Proxy: "3", Version: "4"}, Leaving: true}
	b, err := m.encode()
	if err != nil || decodeMeta(b) != m {
		t.Errorf("encode = %s, %v; want it to decode to the same metadata", b, err)
	}
}

func TestRepeatedWarningsAreLoggedOnce(t *testing.T) {
	var out strings.Builder
	w := newLogWriter(slog.New(slog.NewTextHandler(&out, nil)))
	for i := range 50 {
		line := "[ERR] memberlist: Failed to send gossip to 127.0.0.2:" + string(rune('0'+i%10)) + ": refused\n"
		if n, err := w.Write([]byte(line)); n != len(line) || err != nil {
			t.Fatal(n, err)
		}
		if _, err := w.Write([]byte("[DEBUG] memberlist: Stream connection\n")); err != nil {
			t.Fatal(err)
		}
	}
	if got := strings.Count(out.String(), "\n"); got != 1 || !strings.Contains(out.String(), "level=WARN") {
		t.Fatalf("logged %d lines, want one warning: %s", got, out.String())
	}
}

// Anyone who can send packets can cause any number of distinct warnings.
func TestWarningsAreBounded(t *testing.T) {
	var out strings.Builder
	w := newLogWriter(slog.New(slog.NewTextHandler(&out, nil)))
	for i := range 10_000 {
		label := strings.Map(func(r rune) rune { return r - '0' + 'a' }, strconv.Itoa(i))
		fmt.Fprintf(w, "[ERR] memberlist: discarding packet with unacceptable label %q\n", label)
	}
	if got := strings.Count(out.String(), "\n"); got != maxDistinctWarnings || len(w.seen) != maxDistinctWarnings {
		t.Errorf("%d of 10,000 warnings were logged and %d are tracked, want maxDistinctWarnings", got, len(w.seen))
	}
	if now := time.Now().Add(repeatInterval); !w.shouldLog("another", now) || len(w.seen) != 1 {
		t.Errorf("a minute later, a new warning was not logged, or %d old ones are still tracked", len(w.seen)-1)
	}
}
