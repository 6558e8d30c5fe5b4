package testutil

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestOnlyWhatIsMissingFailsInCI(t *testing.T) {
	const childVariable = "ORCH_TEST_SKIPS"
	if os.Getenv(childVariable) != "" {
		t.Run("program", func(t *testing.T) { Missing(t, "needs %s", "restic") })
		t.Run("kernel", func(t *testing.T) { NotApplicable(t, "no IPv6:\n%s", "disabled") })
		return
	}

	for ci, outcome := range map[string]string{"": "SKIP", "true": "FAIL"} {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), childVariable+"=1", "CI="+ci)
		out, err := child.CombinedOutput()

		for _, want := range []string{
			"--- " + outcome + ": " + t.Name() + "/program",
			"needs restic",
			"--- SKIP: " + t.Name() + "/kernel",
			"not-applicable no IPv6: disabled",
		} {
			if !strings.Contains(string(out), want) {
				t.Errorf("CI=%s: the output lacks %q: %v\n%s", ci, want, err, out)
			}
		}
	}
}
