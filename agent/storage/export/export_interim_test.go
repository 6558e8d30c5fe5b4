package export

import (
	"maps"
	"slices"
	"testing"

	"orch/fsm"
)

func TestRollbackAwaitsAnExportWithItsSpecs(t *testing.T) {
	c := newMigratedCluster(t)
	wantAwaited := func(when string, want ...string) {
		t.Helper()
		if got, _ := unexportedRollbacks(c.State); !slices.Equal(got, want) {
			t.Errorf("%s, the unexported rollbacks are those of %v, want %v", when, got, want)
		}
	}

	steps := c.rollbackSteps()
	for _, step := range steps[:5] {
		step()
	}
	c.storeExport()
	wantAwaited("before the services have returned")

	steps[5]()
	wantAwaited("once they have", "shop")

	c.do(fsm.ReportExport{Node: "n1", Repository: "r1", Index: c.Applied, Error: "unreachable"})
	wantAwaited("after a failure", "shop")

	c.storeExport()
	wantAwaited("after an export")

	off := *c.BackupRepository
	off.Export = false
	c.do(fsm.SetBackupRepository{Repository: off, Replaces: *c.BackupRepository})
	wantAwaited("without exports")
}

func TestInterimExportWaitsOnlyForTheImagesOfItsProject(t *testing.T) {
	old := newState(t, oldCluster, "n1")
	apply := func(project, image string) {
		spec := service(project, project)
		spec.Image = image
		old.apply(spec, fsm.Good)
	}

	apply("blog", "blog:1")
	previous := exportOf(old.State)
	previous.Attachments = map[string]attachment{"fingerprint:blog:1": {}}

	apply("blog", "blog:2")
	apply("wiki", "wiki:1")
	apply("shop", "shop:good")
	old.do(fsm.KeepImage{Key: "1:bad", Name: "shop:bad"})

	e := exportOf(old.State)
	postponed := e.postponedAttachments(previous.Attachments, []string{"shop"})
	want := []string{"1:bad", "fingerprint:blog:2", "fingerprint:wiki:1"}
	if got := slices.Sorted(maps.Keys(postponed)); !slices.Equal(got, want) {
		t.Errorf("postponed = %v, want %v", got, want)
	}

	interim := e.interim(previous, postponed)
	interim.Images = slices.DeleteFunc(interim.Images, func(image fsm.KeptImage) bool { return postponed[image.Key] })
	s, p := restore(t, interim)
	s.wantRunning("blog", "shop")
	if blog, _ := s.Service("blog"); blog.Spec.Image != "blog:1" {
		t.Errorf("blog returns with %s, want the image of the previous export", blog.Spec.Image)
	}
	wantText(t, "the plan", p.report.Projects, "image wiki:1 is not in the repository")
}

func TestLookingForRollbacksAllocatesNothingWithoutOne(t *testing.T) {
	v := &fsm.State{Histories: []fsm.ProjectHistory{{Project: "shop", Deployments: make([]fsm.Deployment, 20)}}}
	if n := testing.AllocsPerRun(10, func() { hasRollbackSince(v, 0) }); n != 0 {
		t.Errorf("%v allocations, want none, because the leader looks after every log entry", n)
	}
}
