package agent

import (
	"testing"

	"orch/fsm"
)

func TestBackupsCarryTheProjectAndTheNameInItsFile(t *testing.T) {
	v := &fsm.State{
		Volumes:   []fsm.VolumeRecord{{Key: "loose"}, {Key: "media", Project: "shop"}, {Key: "shop-db.1", Project: "shop"}},
		Separated: []fsm.SeparatedProject{{Project: "shop", Names: fsm.Separated{Volumes: map[string]string{"db": "shop-db"}}}},
	}
	for key, want := range map[string]string{"loose": "/", "media": "shop/media", "shop-db.1": "shop/db", "shop-db": "shop/db"} {
		if project, name := volumeOrigin(v, key); project+"/"+name != want {
			t.Errorf("origin of %s = %s/%s, want %s", key, project, name, want)
		}
	}
}
