package export

import (
	"testing"

	"orch/fsm"
)

func TestExportLeavesOutARehearsal(t *testing.T) {
	s := stateWithSecrets(t)
	want := encode(t, exportOf(s.State))
	spec := fsm.Spec{Name: "shop-r-db", Project: "shop-r", Image: "db:2", Private: true, Scale: fsm.Scale{Max: 1},
		Volumes: []fsm.Volume{{Name: "shop-r-data", Target: "/data", Scope: fsm.ScopeCluster}}}.WithDefaults()
	spec.Separated.Services = map[string]string{"db": "shop-r-db"}
	spec.Separated.Volumes = map[string]string{"data": "shop-r-data"}
	s.do(fsm.PutPreview{Parent: "shop", Name: "r", Expires: 1 << 50, Rehearsal: true},
		fsm.KeepImage{Key: "1:new", Name: "db:2", Project: "shop-r"}, fsm.PutService{Spec: spec, Fingerprint: "1:new"})
	if got := encode(t, exportOf(s.State)); got != want {
		t.Errorf("export = %s, want %s", got, want)
	}
}
