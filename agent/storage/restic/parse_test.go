package restic

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"
)

var locations = map[string]Location{
	"sftp://u1-sub1@box.example:23/orch/":   {Address: "sftp://u1-sub1@box.example:23/orch"},
	"sftp://u@[::1]//srv//orch":             {Address: "sftp://u@[::1]//srv/orch"},
	"/mnt/backups//orch/":                   {Address: "/mnt/backups/orch"},
	"s3://backups":                          {Address: "s3:https://s3.amazonaws.com/backups"},
	"s3://backups/orch/?region=eu-west-1":   {Address: "s3:https://s3.amazonaws.com/backups/orch", Region: "eu-west-1"},
	"s3:s3.amazonaws.com/backups/orch":      {Address: "s3:https://s3.amazonaws.com/backups/orch"},
	"s3:http://10.0.0.7:9000/backups/a/b":   {Address: "s3:http://10.0.0.7:9000/backups/a/b"},
	"s3://backups?endpoint=http://[::1]:90": {Address: "s3:http://[::1]:90/backups"},

	"s3://backups?prefix=orch/&use_path_style=true&endpoint=https://s3.example.com/": {Address: "s3:https://s3.example.com/backups/orch"},
}

func TestParseLocation(t *testing.T) {
	for text, want := range locations {
		if got, err := ParseLocation(text); got != want || err != nil {
			t.Errorf("%s = %+v, %v; want %+v", text, got, err, want)
		}
	}
	for _, text := range []string{
		"sftp://-oX@host/a", "sftp://u@-host/a", "sftp://u:secret@host/a", "sftp://u@host", "sftp://u@host/a b", "sftp://u@host/~/a",
		"", "backups", "sftp:host:/backups", "rclone:remote:", "/mnt/a\nb", "s3://", "s3:https://s3.example.com", "s3://backups?ssetype=aws:kms",
		"s3://backups?endpoint=s3.example.com", "s3://id:hunter2@backups", "s3://backups?endpoint=https://id:hunter2@s3.example.com",
	} {
		if got, err := ParseLocation(text); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q = %+v, %v; want an error without credentials", text, got, err)
		}
	}
}

// orchctl prints the address, and users pass it to init again.
func FuzzParseLocation(f *testing.F) {
	for text := range locations {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		l, err := ParseLocation(text)
		if err != nil || len(l.Address) > maxLocationLength {
			return
		}
		if again, err := ParseLocation(l.Address); err != nil || again.Address != l.Address {
			t.Errorf("%q gives %q, and that gives %q, %v", text, l.Address, again.Address, err)
		}
	})
}

func FuzzParseSnapshots(f *testing.F) {
	f.Add(`[{"id":"0123456789","time":"2026-01-01T00:00:00Z","tags":["volume=db","cluster=c","series=1","copy=2"]},{"id":"abcdef0123","tags":["volume=db"]}]`)
	f.Fuzz(func(t *testing.T, text string) {
		list, _ := parseSnapshots([]byte(text), "db")
		for _, s := range list {
			if s.Key != "db" || s.Cluster == "" || s.Copy == 0 || len(s.ID) < ShortID {
				t.Errorf("listed %+v, which is not a backup of db", s)
			}
		}
	})
}

func TestSelect(t *testing.T) {
	newer, older := Snapshot{ID: "ab12", Key: "db", Cluster: "new", Series: 1}, Snapshot{ID: "ab34", Key: "db", Cluster: "new", Series: 1}
	foreign := Snapshot{ID: "cd56", Key: "db", Cluster: "old", Series: 1}
	for _, c := range []struct {
		list []Snapshot
		id   string
		want Snapshot
	}{
		{[]Snapshot{newer, older}, "", newer},
		{[]Snapshot{foreign}, "", foreign},
		{[]Snapshot{newer, foreign}, "cd", foreign},
		{list: []Snapshot{newer, foreign}},
		{list: []Snapshot{newer, older}, id: "ab"},
		{list: []Snapshot{newer}, id: "ff"},
		{},
	} {
		if got, err := Select(c.list, c.id); got != c.want || errors.Is(err, ErrNoBackup) != (c.want.ID == "") {
			t.Errorf("Select(%v, %q) = %v, %v; want %v", c.list, c.id, got, err, c.want)
		}
	}
}

// A new cluster does not know that a name belongs to replicas.
func TestSelectWithoutBackupsSaysHowReplicasAreNamed(t *testing.T) {
	if _, err := Select(nil, ""); err == nil || !strings.Contains(err.Error(), "db.2") {
		t.Errorf("error = %v, want an example of a replica's name", err)
	}
}

func TestOnlyEarlierBackupsOfTheSameVolumeExpire(t *testing.T) {
	allButNewest := func(times []time.Time) (indexes []int) {
		for i := 1; i < len(times); i++ {
			indexes = append(indexes, i)
		}
		return indexes
	}
	rapid.Check(t, func(t *rapid.T) {
		var entries []map[string]any
		for i := range rapid.IntRange(1, 30).Draw(t, "count") {
			s := Snapshot{
				Key: "db", Cluster: rapid.SampledFrom([]string{"old", "new"}).Draw(t, "cluster"),
				Series: rapid.Uint64Range(1, 2).Draw(t, "series"), Copy: rapid.Uint64Range(1, 9).Draw(t, "copy"),
			}
			at := time.Unix(rapid.Int64Range(0, 9).Draw(t, "time"), 0) // clocks may jump
			entries = append(entries, map[string]any{"id": fmt.Sprintf("%08d", i), "time": at, "tags": strings.Split(s.tags(), ",")})
		}
		text, _ := json.Marshal(entries)
		list, err := parseSnapshots(text, "db")
		if err != nil || len(list) != len(entries) {
			t.Fatalf("parsed %d of %d snapshots: %v", len(list), len(entries), err)
		}
		stored := rapid.SampledFrom(list).Draw(t, "stored")
		expired := Expired(list, stored.ID, allButNewest)
		for _, s := range list {
			want := s.ID != stored.ID && s.Cluster == stored.Cluster && s.Series == stored.Series && s.Copy <= stored.Copy
			if slices.Contains(expired, s.ID) != want {
				t.Fatalf("after %+v, %+v expires: %t, want %t", stored, s, !want, want)
			}
		}
	})
}

func TestPrivateMounts(t *testing.T) {
	const mountinfo = `134 1 8:1 / / rw - ext4 /dev/sda1 rw
165 134 0:62 / /home rw,nosuid,relatime shared:40 - tmpfs tmpfs rw
175 134 8:1 /tmp/systemd-private-df61-orchd.service-zrZ56Y/tmp /tmp rw shared:29 - ext4 /dev/sda1 rw
`
	for dir, want := range map[string]string{"/home": "/home", "/tmp/backups": "/tmp", "/homes": "", "/root": "", "/mnt/backups": ""} {
		if got := privateMount(mountinfo, dir); got != want {
			t.Errorf("privateMount(%s) = %q, want %q", dir, got, want)
		}
	}
}

func TestFullSFTPServerIsRecognized(t *testing.T) {
	r := Repository{Location: Location{Address: "sftp://u@box.example/orch"}}
	for line, want := range map[string]bool{
		`Fatal: unable to save snapshot: Write: sftp: "Failure" (SSH_FX_FAILURE)`: true,
		`Write orch/data/0a/0a1b: sftp: no space left on device`:                  true,
		`Rename: sftp: "Failure" (SSH_FX_FAILURE)`:                                false,
		`write /tmp/restic-temp-pack-1: no space left on device`:                  false,
	} {
		if got := r.fullReason(line) != ""; got != want {
			t.Errorf("%s: full = %t, want %t", line, got, want)
		}
	}
}
