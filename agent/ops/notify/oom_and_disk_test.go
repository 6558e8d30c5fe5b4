package notify

import (
	"strings"
	"testing"
	"time"

	"orch/fsm"
)

func TestOOMKillsAreOneProblemUntilTheyStop(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.commit(fsm.Note{What: fsm.EventOOMKilled, Service: "shop"})
		c.commit(fsm.Note{What: "died", Service: "blog", Reason: "exit code 137: out of memory"})
		c.commit(fsm.Note{What: "died", Service: "wiki", Reason: "exit code 137"})
		c.advance(10 * time.Second)
		c.expect("ops", "problem oom:shop", "problem oom:blog")
		for range 6 {
			c.advance(10 * time.Minute)
			c.commit(fsm.Note{What: fsm.EventOOMKilled, Service: "shop"})
		}
		c.expect("ops", "resolved oom:blog")
		c.advance(time.Hour)
		c.expect("ops", "resolved oom:shop")
	})
}

func TestNoLeaderNamesAFullDisk(t *testing.T) {
	withCluster(t, func(c *testCluster) {
		c.fenced.Store(true)
		c.elect("")
		c.advance(70 * time.Second)
		body := c.expect("ops", "problem no-leader")[0].body
		if !strings.Contains(body, "the disk of n1 is full") || !strings.Contains(body, "each volume") {
			t.Errorf("message = %s, want the disk and its volumes", body)
		}
	})
}

func TestCodeDecidesInsteadOfTheText(t *testing.T) {
	for _, tt := range []struct {
		event fsm.Event
		key   string
	}{
		{fsm.Event{Kind: "died", Service: "web", Reason: "exit code 1: out of memory", Code: fsm.CauseOther}, ""},
		{fsm.Event{Kind: "died", Service: "web", Reason: "killed", Code: fsm.CauseOutOfMemory}, "oom:web"},
		{fsm.Event{Kind: "standby-failed", Volume: "db", Reason: "db: disk full during the copy", Code: fsm.CauseOther},
			"backup:db/copy"},
		{fsm.Event{Kind: "standby-failed", Volume: "db", Reason: "db: moved", Code: fsm.CauseCopyInterrupted}, ""},
		{fsm.Event{Kind: "reboot-stopped", Reason: "it was canceled by systemd", Code: fsm.CauseOther}, "reboot"},
		{fsm.Event{Kind: "job-failed", Service: "web", Job: "mail", Reason: "a: b", Code: fsm.CauseOther}, "job:web/mail"},
		{fsm.Event{Kind: "backup-failed", Reason: "the export: full", Code: fsm.CauseOther}, "backup:the export/backup"},
	} {
		if _, p := describeEvent(tt.event); p.Key != tt.key {
			t.Errorf("problem of %+v = %q, want %q", tt.event, p.Key, tt.key)
		}
	}
}
