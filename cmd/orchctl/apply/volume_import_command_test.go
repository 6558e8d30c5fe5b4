package apply_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestDeclinedApplyImportsNothing(t *testing.T) {
	c := clitest.NewVolumeCluster(t)
	clitest.WriteTestFile(t, "compose.yaml", "name: shop\nservices: {db: {image: 'db:1'}}")
	clitest.MustRun(t, "apply")
	if err := os.Mkdir("data", 0o755); err != nil {
		t.Fatal(err)
	}
	clitest.WriteTestFile(t, "data/PG_VERSION", "17")
	clitest.WriteTestFile(t, "compose.yaml", "name: shop\nservices: {db: {image: 'db:1', volumes: ['./data:/var/lib/db']}}")
	out, err := c.WithInput([]byte("n\n"), "apply --import-data")
	if volumes := c.View().Volumes; err == nil || len(volumes) > 0 {
		t.Fatalf("declined apply: error = %v, volumes = %+v; want an error and no volume\n%s", err, volumes, out)
	}
	clitest.WantOutput(t, "apply --import-data --yes", "new, with the files of ./data", "imported ./data")
	if v := c.View().Volumes[0]; c.ReadFile(v.Node, v.Key, "PG_VERSION") != "17" {
		t.Errorf("volume %+v lacks the directory's file", v)
	}
}

func TestNoImportIsAdvisedForAVolumeInUse(t *testing.T) {
	clitest.NewVolumeCluster(t)
	listDockerVolumes(t, "")
	clitest.WriteTestFile(t, "compose.yaml", fmt.Sprintf(dockerVolumeFile, "shop", "{external: true}"))
	clitest.WantOutput(t, "apply", "volume import")

	if out := clitest.MustRun(t, "apply", "--dry-run"); strings.Contains(out, "volume import") {
		t.Errorf("the advice would replace live data:\n%s", out)
	}
}
