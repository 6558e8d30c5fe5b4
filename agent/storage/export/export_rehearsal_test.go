package export

import (
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

func TestExportLeavesOutARehearsal(t *testing.T) {
	s := stateWithSecrets(t)
	want := encode(t, exportOf(s.State))
	spec := appspec.Spec{Name: "shop-r-db", Project: "shop-r", Image: "db:2", Private: true,
		Scale:   appspec.Scale{Max: 1},
		Volumes: []appspec.Volume{{Name: "shop-r-data", Target: "/data", Scope: appspec.ScopeCluster}}}.WithDefaults()
	spec.Separated.Services = map[string]string{"db": "shop-r-db"}
	spec.Separated.Volumes = map[string]string{"data": "shop-r-data"}
	s.do(fsm.PutPreview{Parent: "shop", Name: "r", Expires: 1 << 50, Rehearsal: true},
		fsm.KeepImage{Key: "1:new", Name: "db:2", Project: "shop-r"}, fsm.PutService{Spec: spec, Fingerprint: "1:new"})
	if got := encode(t, exportOf(s.State)); got != want {
		t.Errorf("export = %s, want %s", got, want)
	}
}
