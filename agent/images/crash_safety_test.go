package images

import (
	"errors"
	"os"
	"testing"

	"orch/scripts/testkit/testutil"
)

func TestOnlyInterruptedArrivalsAreRemovedAfterABoot(t *testing.T) {
	ctx := t.Context()
	n := newImageCluster(t).addNode("n1", testutil.InstalledEngine)
	start := func(boot string) dockerImages {
		return dockerImages{n.docker, &arrivals{dir: t.TempDir(), boot: boot, docker: n.docker, log: n.log}}
	}
	has := func(store dockerImages, name string) bool {
		t.Helper()
		found, err := store.Image(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		return found.ID != ""
	}

	before := start("first")
	sameBoot := start("first")
	after := start("second")
	base := withRandomLayer(t, nil)
	err := before.arrivals.receive(ctx, []string{"orch/c1:interrupted"}, func() error {
		n.load(t, "orch/c1:interrupted", withRandomLayer(t, base))
		err := before.arrivals.receive(ctx, []string{"orch/c1:finished"}, func() error {
			n.load(t, "orch/c1:finished", withRandomLayer(t, base))
			return nil
		})
		records := os.DirFS(before.arrivals.dir) // as orchd would leave them if it ended now
		return errors.Join(err, os.CopyFS(sameBoot.arrivals.dir, records), os.CopyFS(after.arrivals.dir, records))
	})
	if err != nil {
		t.Fatal(err)
	}

	if !has(sameBoot, "orch/c1:interrupted") {
		t.Fatal("an image was removed although only orchd had ended")
	}

	container := n.run(t, "create", "orch/c1:interrupted")
	if found, err := after.Image(ctx, "orch/c1:interrupted"); err == nil {
		t.Errorf("an interrupted image that cannot be removed = %+v, want an error", found)
	}
	if !has(after, "orch/c1:finished") {
		t.Error("it hides another image")
	}

	n.run(t, "rm", container)
	if has(after, "orch/c1:interrupted") {
		t.Error("the interrupted image is present, want it removed")
	}
	if !has(after, "orch/c1:finished") {
		t.Error("the finished image was removed")
	}
	if records, err := os.ReadDir(after.arrivals.dir); err != nil || len(records) > 0 {
		t.Errorf("records = %v, %v; want none", records, err)
	}
}
