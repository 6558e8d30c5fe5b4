package audit

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"unicode"

	"orch/agent/api"
	"orch/fsm"
)

func openLog(t *testing.T, node string, change ...func(*Config)) *Log {
	cfg := Config{Node: node, Dir: filepath.Join(t.TempDir(), "audit"), View: fsm.NewStore().View, Logger: slog.New(slog.DiscardHandler)}
	for _, f := range change {
		f(&cfg)
	}
	return Open(cfg)
}

func entry(subject string, result api.AuditResult) api.AuditEntry {
	return api.AuditEntry{ID: rand.Text(), At: time.Now(), User: "bob", Action: "exec", Subject: subject, Result: result}
}

// search returns each entry as SUBJECT:RESULT, and each notice as NODE:KIND.
func search(t *testing.T, l *Log, q api.AuditQuery) (found []string) {
	t.Helper()
	err := l.Search(t.Context(), q, func(e api.AuditEntry) error {
		if e.Notice != "" {
			found = append(found, e.Node+":"+string(e.Notice))
		} else {
			found = append(found, e.Subject+":"+string(e.Result))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

func wantFound(t *testing.T, l *Log, q api.AuditQuery, want string) {
	t.Helper()
	if got := strings.Join(search(t, l, q), " "); got != want {
		t.Errorf("search %+v = %q, want %q", q, got, want)
	}
}

func TestLongActionIsOnRecordFromItsStart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLog(t, "n1")
		finished, killed := entry("finished", api.AuditRunning), entry("killed", api.AuditRunning)
		killed.At = killed.At.Add(time.Second)
		l.Record(finished)
		l.Record(killed)
		time.Sleep(48 * time.Hour)
		l.Record(entry("later", api.AuditOK))
		wantFound(t, l, api.AuditQuery{}, "finished:running killed:running later:ok")
		finished.Result = api.AuditOK
		l.Record(finished)
		for range 2 {
			wantFound(t, Open(l.cfg), api.AuditQuery{}, "finished:ok killed:interrupted later:ok")
		}
	})
}

func TestFloodsPushOutOnlyTheirOwnClass(t *testing.T) {
	l := openLog(t, "n1", func(c *Config) { c.MaxSize = MinSize })
	l.Record(entry("action", api.AuditOK))
	l.Record(entry("refusal", api.AuditRefused))
	var floods sync.WaitGroup
	for _, user := range []string{"", "bob"} {
		floods.Go(func() {
			for range 2000 {
				e := entry(strings.Repeat("x", 5000), api.AuditFailed)
				e.User = user
				l.Record(e)
			}
		})
	}
	floods.Wait()
	wantFound(t, l, api.AuditQuery{Grep: "action|refusal"}, "n1:expired n1:expired action:ok refusal:refused")
	for range 2000 {
		l.Record(entry(strings.Repeat("x", 5000), api.AuditRefused))
	}
	wantFound(t, l, api.AuditQuery{Grep: "action|refusal"}, "n1:expired n1:expired n1:expired action:ok")
	files, _ := os.ReadDir(l.cfg.Dir)
	var size int64
	for _, f := range files {
		info, _ := f.Info()
		if size += info.Size(); info.Mode().Perm() != 0o600 {
			t.Errorf("%s has mode %v, want 0600", f.Name(), info.Mode())
		}
	}
	if size > MinSize*3/8+1000 || size < MinSize/4 {
		t.Errorf("three full classes take %d bytes, want nearly 3/8 of %d", size, MinSize)
	}
}

func TestEntriesExpireAfter90Days(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := openLog(t, "n1")
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go l.Run(ctx)
		l.Record(entry("old", api.AuditOK))
		time.Sleep(DefaultKeep)
		l.Record(entry("new", api.AuditOK))
		wantFound(t, l, api.AuditQuery{}, "old:ok new:ok")
		time.Sleep(26 * time.Hour)
		wantFound(t, l, api.AuditQuery{}, "n1:expired new:ok")
		wantFound(t, l, api.AuditQuery{Since: time.Now().Add(-48 * time.Hour)}, "new:ok")
	})
}

func TestTornLineLosesOnlyItself(t *testing.T) {
	l := openLog(t, "n1")
	l.Record(entry("first", api.AuditOK))
	l.Record(entry("torn", api.AuditOK))
	f := l.files["actions"][0]
	if err := os.Truncate(f.path, f.size-10); err != nil {
		t.Fatal(err)
	}
	l = Open(l.cfg)
	l.Record(entry("next", api.AuditOK))
	wantFound(t, l, api.AuditQuery{}, "first:ok next:ok")
}

func TestFailedWriteIsReported(t *testing.T) {
	var journal strings.Builder
	l := openLog(t, "n1", func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&journal, nil)) })
	if err := os.WriteFile(l.cfg.Dir, nil, 0o600); err != nil { // a file in the directory's place fails every write
		t.Fatal(err)
	}
	l.Record(entry("lost", api.AuditOK))
	os.Remove(l.cfg.Dir)
	l.Record(entry("written", api.AuditOK))
	wantFound(t, l, api.AuditQuery{}, "n1:warning written:ok")
	if !strings.Contains(journal.String(), "lost") {
		t.Errorf("orchd's log = %q, want the entry", &journal)
	}
}

func TestQueriesSelectEntries(t *testing.T) {
	l, start := openLog(t, "n1"), time.Now()
	for i, e := range []api.AuditEntry{
		{User: "bob", Project: "shop"}, {User: "bob on n1", Project: "shop"}, {User: "bobby", Project: "blog"}, {User: "ann"},
	} {
		e.At, e.Index, e.Subject, e.Result = start.Add(time.Duration(i)*time.Second), uint64(i), fmt.Sprint("s", i), api.AuditOK
		l.Record(e)
	}
	for want, q := range map[string]api.AuditQuery{
		"s0:ok s1:ok": {User: "bob"},
		"s2:ok":       {Project: "blog"},
		"s2:ok s3:ok": {Tail: 2},
		"s3:ok":       {Grep: "^ann .*s3"},
		"s1:ok s2:ok": {Since: start.Add(time.Second), Until: start.Add(3 * time.Second)},
		"s1:ok":       {Scope: map[string]uint64{"shop": 1}},
		"":            {Scope: map[string]uint64{}},
	} {
		wantFound(t, l, q, want)
	}
}

// Whatever a user sends or a file contains, an entry is one short line that is safe to print.
func FuzzEntryIsPrintable(f *testing.F) {
	f.Add("a\n{\"at\":\"2026-01-01T00:00:00Z\",\"user\":\"\\u001b[2J\"}\n{\"at\":")
	f.Add("\x1b]0;x\a\u202e\u009b\t" + strings.Repeat("é", 300))
	f.Fuzz(func(t *testing.T, text string) {
		for _, e := range append(parseEntries([]byte(text)), sanitize(api.AuditEntry{Subject: text})) {
			for _, field := range []string{e.User, e.Subject, e.Detail} {
				if len(field) > maxFieldSize || slices.ContainsFunc([]rune(field), func(r rune) bool { return !unicode.IsPrint(r) }) {
					t.Errorf("field = %q, want it short and printable", field)
				}
			}
		}
	})
}
