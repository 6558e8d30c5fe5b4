package api

import (
	"context"
	"log/slog"
	"testing"
)

// LastWords implements the released Node interface, through which the tests build their servers.
func (n *fakeNode) LastWords(_ context.Context, q LogQuery) ([]CrashLog, error) {
	return []CrashLog{{Service: q.Service, Number: q.Number, How: "exit code 3"}}, nil
}

func TestDeprecatedOptionsSetTheBackend(t *testing.T) {
	peer, notifier := struct{ VolumePeer }{}, struct{ Notifier }{}
	now := func() int64 { return 1 }
	s := New(Backend{}, slog.New(slog.DiscardHandler),
		WithVolumeAccess(VolumeAccess{Node: "n1"}),
		WithVolumePeer(peer),
		WithBackupAccess(BackupAccess{CheckNodes: func(context.Context, RepositoryCheck) []RepositoryNode { return nil }}),
		WithRestoreAccess(RestoreAccess{Now: now}),
		WithPortRelay(func(context.Context, ContainerPort, func() (PortStream, error)) error { return nil }),
		WithStats(StatsSource{Self: "n1"}),
		WithNotifier(notifier))
	b := s.backend
	for name, set := range map[string]bool{
		"Volumes":    b.Volumes.Node == "n1",
		"VolumePeer": b.VolumePeer == peer,
		"Backups":    b.Backups.CheckNodes != nil,
		"Restores":   b.Restores.Now != nil,
		"PortRelay":  b.PortRelay != nil,
		"Stats":      s.stats != nil && s.stats.Self == "n1",
		"Notifier":   b.Notifier == notifier,
	} {
		if !set {
			t.Errorf("Backend.%s was not set by its option", name)
		}
	}
}
