package apply_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"orch/cmd/orchctl/root/clitest"
)

func TestEditInADirectoryThatIsAVolumeGetsANote(t *testing.T) {
	clitest.NewVolumeCluster(t)
	if err := os.MkdirAll("config/cache", 0o755); err != nil {
		t.Fatal(err)
	}
	write := func(name, content string, at time.Time) {
		clitest.WriteTestFile(t, name, content)
		if err := os.Chtimes(name, at, at); err != nil {
			t.Fatal(err)
		}
	}
	before, after := time.Unix(0, 0), time.Now().Add(time.Hour)

	write("config/my site.conf", "old", before)
	clitest.WriteTestFile(t, "compose.yaml", `name: shop
services:
  reader: {image: x, volumes: ['./config:/in:ro']}
  web: {image: x, volumes: [{type: bind, source: ./config, target: /config, x-orch: {as: volume}}]}`)
	clitest.MustRun(t, "apply", "--import-data")

	write("config/app.db", "SQLite format 3\x00", after)
	if out := clitest.MustRun(t, "apply"); strings.Contains(out, "./config") {
		t.Errorf("want no note without an edit:\n%s", out)
	}

	for i := range 500 {
		write(fmt.Sprint("config/cache/", i), "x", before)
	}
	clitest.WantOutput(t, "apply", "./config is a volume, so changes", "tee /config/FILE < config/FILE")

	write("config/my site.conf", "new", after)
	clitest.WantOutput(t, "apply", "./config/my site.conf has changed",
		"web -- tee '/config/my site.conf' < 'config/my site.conf'")

	if err := os.Mkdir("config/sub", 0o700); err != nil {
		t.Fatal(err)
	}
	write("config/sub/new.conf", "new", after)
	clitest.WantOutput(t, "apply", "2 files in ./config have changed", "my site.conf, sub/new.conf")

	write("config/my site.conf", "old", before)
	clitest.WantOutput(t, "apply", "web -- mkdir -p /config/sub", "web -- tee /config/sub/new.conf")
}
