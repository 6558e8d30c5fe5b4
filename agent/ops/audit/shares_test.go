package audit

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// logWithUsers returns a log of the smallest size, in a cluster where bob is unscoped.
func logWithUsers(t *testing.T) (*Log, *fsm.State) {
	v := &fsm.State{Trust: fsm.Trust{Users: []fsm.User{
		{Name: "bob"}, {Name: "ci-shop", Projects: "shop"}, {Name: "pr-1", Projects: "previews:stage"}}}}
	return openLog(t, "n1", func(c *Config) { c.MaxSize, c.View = MinSize, func() *fsm.State { return v } }), v
}

func recordAs(l *Log, user, subject string, result api.AuditResult) {
	e := entry(subject, result)
	e.User, e.Project = user, "shop"
	l.Record(e)
}

// flood writes about as many bytes, with subjects and projects that change. It does not wait for the disk.
func flood(l *Log, user string, result api.AuditResult, code string, bytes int) {
	long := strings.Repeat("x", maxFieldSize)
	for i := range bytes / 1000 {
		time.Sleep(time.Millisecond)
		e := entry(fmt.Sprint(i), result)
		e.User, e.Code, e.Project = user, code, fmt.Sprint("p", i)
		e.Detail, e.Route, e.From, e.Action = long, long, long, long
		l.write(e)
	}
}

func sizeOnDisk(t *testing.T, l *Log, part string) (size int64) {
	names, err := os.ReadDir(l.cfg.Dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		if info, err := name.Info(); err == nil && strings.Contains(name.Name(), part) {
			size += info.Size()
		}
	}
	return size
}

func TestScopedUserPushesOutOnlyTheirOwnEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, v := logWithUsers(t)
		results := []api.AuditResult{api.AuditRefused, api.AuditFailed, api.AuditInterrupted, api.AuditOK}
		for _, result := range results {
			recordAs(l, "bob", "kept", result)
			recordAs(l, "ci-shop", "kept", result)
		}
		recordAs(l, "pr-1", "own", api.AuditOK)
		for _, result := range results {
			if result == api.AuditInterrupted {
				wantFound(t, l, api.AuditQuery{User: "pr-1", Grep: " own "}, "n1:expired own:ok")
			}
			flood(l, "pr-1", result, "", MinSize)
		}
		if size := sizeOnDisk(t, l, "@pr-1"); size > MinSize/8 || size < MinSize/10 {
			t.Errorf("pr-1 has %d bytes, want nearly half of the scoped users' quarter", size)
		}
		v.Trust.Users = v.Trust.Users[:2]
		flood(l, "pr-1", api.AuditRefused, revokedCode, MinSize/2)
		for _, l := range []*Log{l, Open(l.cfg)} {
			found := search(t, l, api.AuditQuery{Grep: " kept "})
			if kept := slices.DeleteFunc(found, func(s string) bool { return s == "n1:expired" }); len(kept) != 8 {
				t.Errorf("entries of the others = %q, want all 8", kept)
			}
			if found := search(t, l, api.AuditQuery{User: "pr-1", Grep: " ok$"}); len(found) < 50 {
				t.Errorf("%d actions of the revoked user are left, want their share", len(found))
			}
		}
	})
}

func TestSharesOfUsersStayWithinTheSizeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, v := logWithUsers(t)
		for _, result := range []api.AuditResult{api.AuditOK, api.AuditFailed, api.AuditRefused} {
			flood(l, "bob", result, "", MinSize)
		}
		flood(l, "", api.AuditRefused, "", MinSize/4)
		for i := range 8 { // each is revoked when the next is granted
			v.Trust.Users[2].Name = fmt.Sprint("pr-", i)
			flood(l, fmt.Sprint("pr-", i), api.AuditOK, "", MinSize/8)
			flood(l, fmt.Sprint("pr-", i), api.AuditFailed, "", MinSize/16)
			if size := sizeOnDisk(t, l, ""); size > MinSize {
				t.Fatalf("after %d users the log has %d bytes, want at most %d", i+1, size, MinSize)
			}
		}
		for range 2 {
			time.Sleep(DefaultKeep + 2*fileSpan)
			l.pruneAll()
		}
		names, _ := os.ReadDir(l.cfg.Dir)
		if len(names) != len(classShares) || len(l.files) != len(classShares) {
			t.Errorf("in the end: files %v and %d classes, want only the markers of the fixed classes",
				names, len(l.files))
		}
	})
}

func TestFormerUsersWithFewEntriesLeaveTheRestToOthers(t *testing.T) {
	l, v := logWithUsers(t)
	before := l.shares()["actions@ci-shop"]
	for i := range 20 {
		v.Trust.Users[2].Name = fmt.Sprint("pr-", i)
		recordAs(l, fmt.Sprint("pr-", i), "web", api.AuditOK)
	}
	if share := l.shares()["actions@ci-shop"]; share < before*9/10 {
		t.Errorf("share = %d bytes, want nearly %d", share, before)
	}
}

func TestScopedAdminGetsNoNoticeAboutOtherProjectsUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, _ := logWithUsers(t)
		flood(l, "pr-1", api.AuditOK, "", MinSize/4)
		wantFound(t, l, api.AuditQuery{Scope: map[string]uint64{"shop": 0}}, "")
		wantFound(t, l, api.AuditQuery{Scope: map[string]uint64{"stage": 0}}, "n1:expired")
	})
}
