package project_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestRemovalWarnsThatItEndsTheWayBack(t *testing.T) {
	for _, line := range []string{"down -p shop --yes --wait 0", "service rm web worker --yes"} {
		t.Run(line, func(t *testing.T) {
			clitest.ServeRelease(t, "")
			clitest.MustRun(t, "apply", "-f", "shop.yaml", "--yes")

			warnings := clitest.WarningsOf(t, line)
			clitest.WantText(t, warnings, "way back of project shop", "'orchctl stop'", "'orchctl restart'")
			if strings.Count(warnings, "way back") != 1 {
				t.Errorf("warnings = %q, want one for the project", warnings)
			}
		})
	}
}

func TestRemovalWithoutAWayBackDoesNotWarn(t *testing.T) {
	clitest.ServeTwoCopies(t, false) // no deployment has succeeded
	if warnings := clitest.WarningsOf(t, "down --yes --wait 0"); strings.Contains(warnings, "way back") {
		t.Errorf("warnings = %q, want none about a way back", warnings)
	}
}
