package server

import (
	"strings"
	"testing"

	"orch/fsm"
)

func TestVerificationCoversTheStandbyCopyAndTheBackup(t *testing.T) {
	const requestedAt = 10
	passed, read := fsm.StandbyCheck{Ended: 11}, fsm.ReadBack{Ended: 12}
	failure := fsm.BackupFailure{Count: 1, Reason: "bad"}
	for name, c := range map[string]struct {
		check                 fsm.StandbyCheck
		read                  fsm.ReadBack
		noRepository, missing bool
		noBackup              bool
		want                  string
	}{
		"both whole":      {check: passed, read: read, want: "passed []"},
		"copy pending":    {check: fsm.StandbyCheck{Requested: 11}, read: read, want: "pending"},
		"an earlier read": {check: passed, read: fsm.ReadBack{Ended: 12, Requested: true}, want: "pending"},
		"damaged copy":    {check: fsm.StandbyCheck{Ended: 11, Damage: "bad"}, read: read, want: "bad; a new copy"},
		"damaged backup":  {check: passed, read: fsm.ReadBack{Ended: 12, Damage: failure}, want: "bad; see docs"},
		"unreachable":     {check: passed, read: fsm.ReadBack{Ended: 12, Unread: failure}, want: "the backup could"},
		"no repository":   {check: passed, noRepository: true, want: "passed []"},
		"no backup yet":   {check: passed, noBackup: true, want: "passed [only the standby copy"},
		"a later backup":  {check: passed, want: "passed []"},
		"no copy":         {read: read, missing: true, want: "passed [the standby copy was not checked"},
		"neither":         {noRepository: true, missing: true, want: "the standby copy was not checked"},
	} {
		v := &fsm.State{
			Level: fsm.IntegrityLevel, Applied: 20, Nodes: []fsm.Node{{ID: "n1", Status: fsm.NodeAlive}},
			Backups: []fsm.BackupRecord{{
				Key: "db", Standby: fsm.StandbyCopy{ID: 1, Node: "n1", Missing: c.missing}, Check: c.check,
				History: fsm.BackupHistory{ReadBack: c.read},
			}},
		}
		if !c.noBackup {
			v.Backups[0].History.Newest.ID = "4f2a9c1e"
		}
		if !c.noRepository {
			v.BackupRepository = &fsm.BackupRepository{ID: "r"}
		}
		info := verificationOf(v, "db")
		got := info.Failure
		if info.Ended <= requestedAt {
			got = "pending"
		} else if got == "" {
			got = "passed [" + info.Warning + "]"
		}
		if !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
