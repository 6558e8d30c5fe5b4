package apply_test

import (
	"os"
	"strings"
	"testing"

	"orch/cmd/orchctl/compose"
	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
	"orch/fsm/appspec"
)

// applyDB applies a project whose service db has these keys, and checks that a second apply changes
// nothing.
func applyDB(t *testing.T, l *clitest.FakeLeader, project, keys string, flags ...string) string {
	t.Helper()
	file := project + ".yaml"
	clitest.WriteTestFile(t, file, "name: "+project+"\nservices:\n  db: {"+keys+"}\nvolumes: {named: }\n")
	out := clitest.MustRun(t, append([]string{"apply", "--yes", "-f", file}, flags...)...)
	clitest.WantNoChange(t, l, file)
	return out
}

var (
	dataVolume  = compose.AnonymousVolumeName("db", "/data")
	cacheVolume = compose.AnonymousVolumeName("db", "/cache")
)

func TestImageVolumesOverUpdates(t *testing.T) {
	type step struct{ keys, want string }
	data, both := ":"+dataVolume, ":"+cacheVolume+":"+dataVolume
	anonymous := ", volumes: [/data]"
	for name, steps := range map[string][]step{
		"kept whatever the image says": {{"image: data", data}, {"image: unknown", data}, {"image: plain", data}, {"image: more", both}},
		"nested":                       {{"image: more", both}},
		"declared by a later image":    {{"image: plain", ""}, {"image: data", data}},
		"may have data already":        {{"image: unknown", ""}, {"image: data", ""}},
		"replaced by a named volume":   {{"image: data", data}, {"image: data, volumes: ['named:/data']", ":named"}},
		"covered by a tmpfs":           {{"image: data, tmpfs: [/data]", ""}},
		"several replicas":             {{"image: data, scale: 2", ""}, {"image: data", ""}},
		"line added and removed":       {{"image: data", data}, {"image: data" + anonymous, data}, {"image: data", data}},
		"line removed without VOLUME":  {{"image: plain" + anonymous, data}, {"image: unknown", data}, {"image: plain", ""}},
	} {
		t.Run(name, func(t *testing.T) {
			l := clitest.ServeImageVolumes(t, fsm.NewestLevel)
			for _, s := range steps {
				applyDB(t, l, "blog", s.keys)
				clitest.WantServices(t, l, "blog/db"+s.want)
			}
		})
	}
}

func TestImageVolumesBelongToTheirProject(t *testing.T) {
	l := clitest.ServeImageVolumes(t, fsm.NewestLevel)
	applyDB(t, l, "blog", "image: data")
	applyDB(t, l, "shop", "image: data", "--separate")
	applyDB(t, l, "shop", "image: plain")
	want := "blog/db:" + dataVolume + " shop/shop-db:shop-" + dataVolume
	clitest.WantServices(t, l, want)

	clitest.MustRun(t, "delete", "db", "--yes")
	clitest.MustRun(t, "delete", "shop-db", "--yes")
	clitest.WriteTestFile(t, "wiki.yaml", "name: wiki\nservices: {db: {image: data}}\n")
	clitest.WantRejectedWithoutChange(t, l, "apply -f wiki.yaml --yes", "volume "+dataVolume+" belongs to project blog")
	applyDB(t, l, "shop", "image: data")
	applyDB(t, l, "blog", "image: data")
	clitest.WantServices(t, l, want)
}

func TestImageVolumesOfOtherServicesAreOnlyNoted(t *testing.T) {
	l := clitest.ServeImageVolumes(t, appspec.ComposeLevel-1)
	belowLevel := applyDB(t, l, "blog", "image: data")
	clitest.SetLevelTo(t, l, appspec.ComposeLevel)
	earlierDefaults := applyDB(t, l, "blog", "image: more")
	clitest.WriteTestFile(t, "native.yaml", "name: native\nimage: data\nscale: {max: 1}\n")
	for _, out := range []string{belowLevel, earlierDefaults, clitest.MustRun(t, "apply", "-f", "native.yaml")} {
		if !strings.Contains(out, "VOLUME /data is not in a volume") {
			t.Errorf("no note about /data in:\n%s", out)
		}
	}
	clitest.WantServices(t, l, "blog/db /native")
}

func TestSourceCodeInAnImageVolumeIsNotKept(t *testing.T) {
	clitest.ServeImageVolumes(t, appspec.ComposeLevel)
	if err := os.Mkdir("src", 0o755); err != nil {
		t.Fatal(err)
	}
	clitest.WriteTestFile(t, "src/Dockerfile", "FROM scratch\nCOPY . /data\n")
	clitest.WriteTestFile(t, "src/index.php", "<?php\n")
	clitest.WriteTestFile(t, "shop.yaml", "name: shop\nservices:\n  web: {image: more, build: src, volumes: [./src:/data]}\n")
	out := clitest.MustRun(t, "apply", "--yes", "--no-build", "-f", "shop.yaml")
	if strings.Contains(out, "VOLUME /data is kept") || !strings.Contains(out, "VOLUME /cache is kept") {
		t.Errorf("want a volume for /cache and none for /data:\n%s", out)
	}
}
