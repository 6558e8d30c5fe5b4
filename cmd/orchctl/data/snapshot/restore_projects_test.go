package snapshot_test

import (
	"slices"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

func TestSnapshotRestoresProjects(t *testing.T) {
	old := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.Isolate(t, old, "blog", "shop", "empty")
	clitest.MustRun(t, "project", "set", "shop", "--host", "shop.example")
	clitest.WriteTestFile(t, "shop.yaml", "name: shop\n"+strings.Replace(clitest.WebAndDB, "  web:", "  cache: {image: redis, profiles: [all]}\n  web:", 1))
	clitest.MustRun(t, "apply", "-f", "shop.yaml")
	snapshot := t.TempDir() + "/all.snap"
	clitest.MustRun(t, "snapshot", "save", snapshot)

	clitest.WantRejectedWithoutChange(t, clitest.WithBlog(t, fsm.ProjectLevel-1), "snapshot restore --yes "+snapshot, "project blog is isolated, which this cluster")

	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.WantOutput(t, "snapshot restore --yes "+snapshot, "Project blog is isolated again", "Project shop is created")
	clitest.WantServices(t, l, clitest.BlogAndShop)
	for _, want := range old.View().Projects {
		if got, _ := l.View().Project(want.Name); !got.Isolated || !got.Settings.Equal(want.Settings) || !slices.Equal(got.Names, want.Names) ||
			!slices.Equal(l.View().ProjectVolumes(want.Name), old.View().ProjectVolumes(want.Name)) {
			t.Errorf("project = %+v, want %+v", got, want)
		}
	}
	clitest.WantNoChange(t, l, "shop.yaml")
	before := l.View().Applied
	if clitest.MustRun(t, "snapshot", "restore", "--yes", snapshot); l.View().Applied != before {
		t.Error("a second restore changed the cluster")
	}

	// In an empty cluster too, the names from before the isolation stay.
	empty := clitest.NewVolumeCluster(t)
	empty.Key = l.Key
	clitest.WriteTestFile(t, "blog.yaml", "name: blog\n"+clitest.WebAndDB)
	clitest.MustRun(t, "snapshot", "restore", "--yes", snapshot)
	clitest.MustRun(t, "down", "-p", "blog", "--yes")
	clitest.WantOutput(t, "down -p blog --volumes --yes", "delete volume db-data")
	clitest.MustRun(t, "apply", "-f", "blog.yaml")
	clitest.WantServices(t, empty.FakeLeader, clitest.BlogAndShop)
}

func TestSnapshotRestoresSeparatedNames(t *testing.T) {
	clitest.WithBlog(t, fsm.NewestLevel)
	clitest.MustRun(t, "apply", "-f", "shop.yaml", "--separate")
	snapshot := t.TempDir() + "/all.snap"
	clitest.MustRun(t, "snapshot", "save", snapshot)

	l := clitest.WithBlog(t, fsm.NewestLevel)
	clitest.WriteTestFile(t, "store.yaml", "name: store\n"+clitest.WebAndDB)
	clitest.MustRun(t, "apply", "-f", "store.yaml", "--adopt", "--yes")
	if out := clitest.MustRun(t, "snapshot", "restore", snapshot, "--yes"); !strings.Contains(out, "replaces service db of project store") {
		t.Errorf("no warning about project store:\n%s", out)
	}
	clitest.WantServices(t, l, clitest.BlogAndShop)
	clitest.WantNoChange(t, l, "shop.yaml")
}

func TestRestoreSharesOnlyWhatTheSnapshotShared(t *testing.T) {
	const (
		withVolume = "services: {NAME: {image: NAME, volumes: ['data:/data']}}\nvolumes: {data: {name: data}}\n"
		withHost   = "services: {NAME: {image: web, x-orch: {hosts: [shop.example], routes: [/NAME]}}}\n"
	)
	apply := func(c *clitest.VolumeCluster, file, project string) {
		clitest.OpenProjects(t, c.FakeLeader, project)
		clitest.WriteTestFile(t, "app.yaml", strings.ReplaceAll(file, "NAME", project+"-app"))
		clitest.MustRun(t, "apply", "-f", "app.yaml", "-p", project, "--yes")
	}
	for _, file := range []string{withVolume, withHost} {
		alone, isolated, shared := t.TempDir()+"/a.snap", t.TempDir()+"/i.snap", t.TempDir()+"/s.snap"
		old := clitest.NewVolumeCluster(t)
		apply(old, file, "blog")
		clitest.MustRun(t, "snapshot", "save", alone)
		clitest.Isolate(t, old.FakeLeader, "blog")
		clitest.MustRun(t, "snapshot", "save", isolated)
		both := clitest.NewVolumeCluster(t)
		apply(both, file, "prod")
		apply(both, file, "blog")
		clitest.MustRun(t, "snapshot", "save", shared)

		c := clitest.NewVolumeCluster(t)
		apply(c, file, "prod")
		clitest.WantRejectedWithoutChange(t, c.FakeLeader, "snapshot restore --yes "+isolated, "but not in the snapshot")
		clitest.Isolate(t, c.FakeLeader, "prod")
		clitest.WantRejectedWithoutChange(t, c.FakeLeader, "snapshot restore --yes "+alone, "but not in the snapshot")
		clitest.MustRun(t, "snapshot", "restore", "--yes", shared)
	}
}
