package images

import (
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

func TestPushNamesProjectsWithTheirOwnImage(t *testing.T) {
	list := []api.ImageInfo{{ProjectNames: []fsm.ProjectImageName{{Project: "shop", Name: "app:latest"}, {Project: "blog", Name: "app:1"}}}}
	if got := ownImageNote(list, "app:latest"); !strings.HasSuffix(got, ": shop\n") {
		t.Errorf("note = %q, want one that names only shop", got)
	}
	if got := ownImageNote(list, "app:2"); got != "" {
		t.Errorf("note = %q, want none", got)
	}
}
