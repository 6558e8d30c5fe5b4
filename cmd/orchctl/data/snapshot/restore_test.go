package snapshot

import (
	"testing"

	"orch/agent/cluster/snapshot"
	"orch/fsm"
	"orch/fsm/appspec"
)

func TestLeftOutUpdateIsNotPulledByItsTag(t *testing.T) {
	withDigest := func(digest string) fsm.Service {
		return fsm.Service{Revisions: []fsm.Revision{{Spec: appspec.Spec{Image: "shop:latest"}, Digest: digest}}}
	}
	update := snapshot.LeftOut{Revision: 2, Image: "shop:latest", Good: 1}
	for name, old := range map[string]fsm.Service{"a new cluster": {}, "the same cluster": withDigest("sha256:02")} {
		if got := chooseImage(withDigest("sha256:01"), old, update); got != (imageChoice{digest: "sha256:01"}) {
			t.Errorf("in %s: %+v, want the digest of the good revision", name, got)
		}
	}
}

func TestOldSnapshotHasDataOnlyInSingleReplicaVolumes(t *testing.T) {
	service := func(max int, volumes ...appspec.Volume) fsm.Service {
		return fsm.Service{Spec: appspec.Spec{Scale: appspec.Scale{Max: max}, Volumes: volumes}}
	}
	got := volumesWithData(&fsm.State{Level: 9, Services: []fsm.Service{
		service(1, appspec.Volume{Name: "data"}, appspec.Volume{Name: "scratch", IfLost: appspec.IfLostBegin}, appspec.Volume{Name: "shared"}),
		service(1, appspec.Volume{Name: "data"}),
		service(5, appspec.Volume{Name: "cache"}, appspec.Volume{Name: "shared"}),
	}})
	if len(got) != 1 || got[0].Key != "data" {
		t.Errorf("volumes = %+v, want only data", got)
	}
}
