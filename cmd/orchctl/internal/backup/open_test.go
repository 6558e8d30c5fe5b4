package backup_test

import (
	"testing"

	"orch/cmd/orchctl/internal/clitest"
)

func TestOpenRefusesInvalidArguments(t *testing.T) {
	clitest.ServeShop(t)
	for args, want := range map[string]string{
		"--from cp-1 --at 2h": "give one of them",
		"--from=":             "expected the ID",
		"--at=":               "expected a time",
		"--at soon":           `--at "soon"`,
		"--at 2999-01-01":     "in the future",
		"--keep 25h":          "expected 1s to 24h",
		"--keep 0":            "expected 1s to 24h",
		"none":                "no such service",
	} {
		clitest.WantRejected(t, "backup open -p shop "+args, want)
	}
}
