package control

import (
	"slices"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestChangedCertificateRestartsContainersAsInAnUpdate(t *testing.T) {
	for name, c := range map[string]struct {
		spec        appspec.Spec
		wantServing int
	}{
		"one container":         {dataSpec("mail", "", 1), 1},
		"replicas":              {dataSpec("mail", "", 3), 3},
		"with a single writer":  {dataSpec("mail", appspec.ScopeCluster, 1, "data"), 0},
		"with data of each own": {dataSpec("mail", appspec.ScopeReplica, 3, "data"), 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := newVolumeModel(t, false, c.spec)
			w.runUntil("it runs", w.settled)

			before := w.s.Rows("mail")
			for _, row := range before {
				w.tryApply(fsm.ReportCertificateChange{Node: row.Node, Service: row.Service, Number: row.Number,
					Created: row.Created, Generation: row.Generation})
			}

			w.runUntil("all have restarted", func() bool {
				if serving := len(w.s.Rotation("mail")); serving < c.wantServing {
					t.Fatalf("%d containers serve, want at least %d\n%s", serving, c.wantServing, w.dump())
				}
				isMarked := func(row fsm.Container) bool { return row.CertificateChanged }
				return !slices.ContainsFunc(w.s.Containers, isMarked) && w.settled()
			})

			for _, old := range before {
				if row, _ := w.s.Container("mail", old.Number); row.Generation != old.Generation+1 || row.Node != old.Node {
					t.Errorf("want one restart of mail/%d on %s\n%s", old.Number, old.Node, w.dump())
				}
			}
		})
	}
}
