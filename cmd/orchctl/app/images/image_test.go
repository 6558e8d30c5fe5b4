package images_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestImagesArePrunedByProject(t *testing.T) {
	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.Isolate(t, l, "a", "b")
	for key, project := range map[string]string{"1:aa": "a", "1:bb": "b", "1:cc": ""} {
		if _, err := l.ProposeHere(t.Context(), fsm.KeepImage{Key: key, Name: "app:" + key[2:], Project: project}); err != nil {
			t.Fatal(err)
		}
	}
	clitest.WantRejectedWithoutChange(t, l, "images prune -p c", "no such project")
	if out := clitest.MustRun(t, "images", "prune", "-p", "a"); !strings.Contains(out, "app:aa") || len(l.View().Images) != 2 {
		t.Errorf("images = %+v after\n%s, want all but a's", l.View().Images, out)
	}
}
