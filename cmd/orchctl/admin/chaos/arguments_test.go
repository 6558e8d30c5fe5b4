package chaos_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestChaosValidatesArguments(t *testing.T) {
	t.Setenv("ORCH_ADDR", "/nowhere/orchd.sock") // no node must be contacted
	for line, want := range map[string]string{
		"chaos leadr":                       `unknown fault "leadr": expected leader, crash or pause`,
		"chaos crash --service acts/x":      `--service "acts/x": expected SERVICE or SERVICE/NUMBER, such as acts or acts/2`,
		"chaos crash --service /2":          `--service "/2"`,
		"chaos pause --pause 2h":            "--pause 2h: must be between 1ms and 1m",
		"chaos --within 1ms":                "--within 1ms: must be between 1s and 1h",
		"chaos --rate 1000":                 "--rate 1000: must be between 0 and 100",
		"chaos Leader --service acts --yes": "is orchd running there?", // valid arguments
	} {
		err := clitest.Execute(t.Context(), strings.Fields(line), &strings.Builder{}, &strings.Builder{})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q", line, err, want)
		}
	}
}
