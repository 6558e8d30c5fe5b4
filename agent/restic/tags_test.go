package restic

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestTagsOnlyAddTheProject(t *testing.T) {
	const released = "volume=shop-db,cluster=c1,series=7,copy=8,bytes=9"
	plain := Snapshot{ID: "4f2a9c1e", Key: "shop-db", Cluster: "c1", Series: 7, Copy: 8, Bytes: 9}
	named := plain
	named.Project, named.NameInFile = "shop", "db"
	for want, s := range map[string]Snapshot{released: plain, released + ",project=shop,name=db": named} {
		text, _ := json.Marshal([]map[string]any{{"id": s.ID, "tags": strings.Split(s.tags(), ",")}})
		if list, err := parseSnapshots(text, s.Key); s.tags() != want || err != nil || len(list) != 1 || list[0] != s || !s.SameVolume(plain) {
			t.Errorf("tags %q are read as %+v, %v; want %q and the same snapshot", s.tags(), list, err, want)
		}
	}
}
