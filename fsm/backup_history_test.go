package fsm

import (
	"errors"
	"testing"
)

func TestBackupReportsFollowTheRepository(t *testing.T) {
	d := &draft{State: State{Backups: []BackupRecord{{Key: "db"}}}}
	apply := func(c Command, want error) BackupHistory {
		t.Helper()
		for range 2 { // twice equals once
			if _, err := c.apply(d); !errors.Is(err, want) {
				t.Fatalf("%+v: %v, want %v", c, err, want)
			}
		}
		return d.Backups[0].History
	}
	first := BackupRepository{ID: "r1", Location: "/mnt/a", Password: "sealed:01"}
	stored := ReportBackup{Key: "db", Node: "n1", Repository: "r1", Stored: StoredBackup{ID: "aa", Copy: 7, At: 5}, Series: 7}
	apply(stored, ErrStale)
	apply(SetBackupRepository{Repository: first}, nil)
	if h := apply(ReportBackup{Key: "db", Repository: "r1", Error: "no space", Failures: 1}, nil); h.Failure.Count != 1 || len(d.Events) != 2 {
		t.Errorf("history = %+v with %d events, want one failure and two events", h, len(d.Events))
	}
	apply(stored, nil)
	apply(ReportPrune{Key: "db", Repository: "r1", Error: "denied", Failures: 1}, nil)
	apply(ReportPrune{Key: "db", Repository: "r1"}, nil)
	apply(ReportBackup{Key: "db", Repository: "r1", Stored: StoredBackup{ID: "late", Copy: 6}, Series: 6}, nil)
	apply(ReportBackup{Key: "removed", Repository: "r1", Stored: stored.Stored, Series: 7}, ErrNoSuchVolume)

	moved := BackupRepository{ID: "r1", Location: "/mnt/b", Password: "sealed:01"}
	apply(SetBackupRepository{Repository: moved}, ErrStale)
	if h, want := apply(SetBackupRepository{Repository: moved, Replaces: first}, nil), (BackupHistory{Newest: stored.Stored, Series: 7}); h != want {
		t.Errorf("history = %+v, want %+v", h, want)
	}
	other := BackupRepository{ID: "r2", Location: "/mnt/c", Password: "sealed:01"}
	if h := apply(SetBackupRepository{Repository: other, Replaces: moved}, nil); h != (BackupHistory{Series: 7}) {
		t.Errorf("history in a new repository = %+v, want only the series", h)
	}
	apply(stored, ErrStale)
}
