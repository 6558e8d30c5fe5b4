package main

import (
	"os"
	"testing"
)

func TestDeclinedApplyImportsNothing(t *testing.T) {
	c := newVolumeCluster(t)
	writeTestFile(t, "compose.yaml", "name: shop\nservices: {db: {image: 'db:1'}}")
	mustRun(t, "apply")
	if err := os.Mkdir("data", 0o755); err != nil {
		t.Fatal(err)
	}
	writeTestFile(t, "data/PG_VERSION", "17")
	writeTestFile(t, "compose.yaml", "name: shop\nservices: {db: {image: 'db:1', volumes: ['./data:/var/lib/db']}}")
	out, err := c.withInput([]byte("n\n"), "apply --import-data")
	if volumes := c.View().Volumes; err == nil || len(volumes) > 0 {
		t.Fatalf("declined apply: error = %v, volumes = %+v; want an error and no volume\n%s", err, volumes, out)
	}
	wantOutput(t, "apply --import-data --yes", "new, with the files of ./data", "imported ./data")
	if v := c.View().Volumes[0]; c.readFile(v.Node, v.Key, "PG_VERSION") != "17" {
		t.Errorf("volume %+v lacks the directory's file", v)
	}
}
