package restic

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
)

func TestTagsOnlyAddTheProjectAndDeployment(t *testing.T) {
	const released = "volume=shop-db,cluster=c1,series=7,copy=8,bytes=9"
	plain := Snapshot{ID: "4f2a9c1e", Key: "shop-db", Cluster: "c1", Series: 7, Copy: 8, Bytes: 9}
	named := plain
	named.Project, named.NameInFile = "shop", "db"
	deployed := named
	deployed.Deployment, deployed.DeploymentIndex = 3, 5
	for want, s := range map[string]Snapshot{
		released:                           plain,
		released + ",project=shop,name=db": named,
		released + ",project=shop,name=db,deployment=3,deployment-index=5": deployed,
	} {
		text, _ := json.Marshal([]map[string]any{{"id": s.ID, "tags": strings.Split(s.tags(), ",")}})
		if list, err := parseSnapshots(text, s.Key); s.tags() != want || err != nil || len(list) != 1 || list[0] != s || !s.SameVolume(plain) {
			t.Errorf("tags %q are read as %+v, %v; want %q and the same snapshot", s.tags(), list, err, want)
		}
	}
}

func TestCheckpointsAreListedApartFromBackups(t *testing.T) {
	const released = "volume=db,cluster=c1,series=7,copy=8,bytes=9"
	backup := Snapshot{ID: "4f2a9c1e", Key: "db", Cluster: "c1", Series: 7, Copy: 8, Bytes: 9}
	checkpoint := backup
	checkpoint.ID, checkpoint.Checkpoint, checkpoint.BeforeRestore = "5f2a9c1e", 6, true
	if got, want := checkpoint.tags(), released+",checkpoint=6,before-restore"; got != want {
		t.Errorf("tags = %q, want %q", got, want)
	}
	text, _ := json.Marshal([]map[string]any{
		{"id": backup.ID, "tags": strings.Split(released, ",")},
		{"id": checkpoint.ID, "tags": strings.Split(checkpoint.tags(), ",")},
		{"id": "6f2a9c1e", "tags": strings.Split(released+",checkpoint=5", ",")},
		{"id": "7f2a9c1e", "tags": []string{markerKeyTag + "db", markerIDTag + "6f2a9c1e"}},
	})
	got, err := parseInventory(text, "db")
	if err != nil || !slices.Equal(got.Backups, []Snapshot{backup}) ||
		!slices.Equal(got.Checkpoints, []Snapshot{checkpoint}) {
		t.Errorf("inventory = %+v, %v; want one backup and the complete checkpoint", got, err)
	}
}
