package main

import (
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/test/chaos"
)

func TestPassedCasesAreNotRepeated(t *testing.T) {
	file, all := filepath.Join(t.TempDir(), "passed"), chaos.Cases()
	for i, c := range all {
		if left := withoutPassed(chaos.Cases(), file); len(left) != len(all)-i || left[0].Name != c.Name {
			t.Fatalf("%d cases are left after %d of %d, want the others from %s on", len(left), i, len(all), c.Name)
		}
		if err := addPassed(file, c); err != nil {
			t.Fatal(err)
		}
	}
	var out strings.Builder
	err := run(t.Context(), []string{"-passed", file}, &out)
	if err != nil || !strings.Contains(out.String(), "already passed") {
		t.Errorf("run = %v, with the output %q; want it to boot no machines", err, &out)
	}
}
