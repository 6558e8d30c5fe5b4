package root_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestCommonMistakesGetAnExample(t *testing.T) {
	t.Setenv("ORCH_ADDR", "/nowhere/orchd.sock") // no node must be contacted
	for line, want := range map[string]string{
		"leader":                "'orchctl node ls' shows the leader",
		"-o json leader --all":  "'orchctl node ls' shows the leader",
		"status acts":           "run 'orchctl describe acts'",
		"ls acts":               "run 'orchctl describe acts'",
		"scale acts=3":          "'orchctl scale acts 3'",
		"scale web=3 worker=2":  "'orchctl scale web 3'",
		"apply --wait":          "--wait needs a duration, such as '--wait 5m'",
		"apply --wait 60":       "such as 60s or 60m",
		"apply --wait --yes":    "such as 30s, 5m or 2h",
		"status --timeout soon": "such as 30s, 5m or 2h",
	} {
		_, err := clitest.Run(t, strings.Fields(line)...)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "leave") {
			t.Errorf("%s: error = %v, want %q", line, err, want)
		}
	}
}
