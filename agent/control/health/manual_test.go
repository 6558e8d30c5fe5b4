package health

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"orch/fsm"
)

func readManual(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile("../../../docs/reference/health.md")
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

func inWords(d time.Duration) string {
	if d%time.Minute == 0 {
		return fmt.Sprintf("%d min", d/time.Minute)
	}
	return fmt.Sprintf("%d s", d/time.Second)
}

func waitInWords(rule Rule) string {
	switch w := rule.wait; {
	case w == atOnce:
		return "0 s"
	case w.fixed == 0:
		return string(w.variable)
	case w.variable == "":
		return inWords(w.fixed)
	default:
		return inWords(w.fixed) + " plus " + string(w.variable)
	}
}

func TestManualHasTheTable(t *testing.T) {
	want := "|---|---|---|---|---|\n"
	for _, rule := range table {
		getsRequests := map[bool]string{true: "yes", false: "no"}[rule.InRotation]
		line := fmt.Sprintf("| %s | %s | %s | %s | %s |", rule.State, rule.when, getsRequests, waitInWords(rule), rule.Stop)
		want += strings.Join(strings.Fields(line), " ") + "\n"
	}

	if !strings.Contains(readManual(t), want+"\n") {
		t.Errorf("the table in docs/reference/health.md differs from the code's:\n%s", want)
	}
}

func TestManualHasTheOtherNumbers(t *testing.T) {
	manual := strings.Join(strings.Fields(readManual(t)), " ")
	stable := inWords(milliseconds(fsm.StableAfter))

	for _, want := range []string{
		"must pass for " + inWords(recoveryTime),
		fmt.Sprintf("has let %d checks in a row time out", MaxTimeouts),
		"within " + stable + " of becoming healthy",
		"ran for " + stable + " or longer",
		"doubles from " + inWords(minRestartDelay) + " to " + inWords(maxRestartDelay),
		"restarted every " + inWords(sharedFailureWait),
		"One starts after " + inWords(standInAfter),
		"The " + inWords(noStandInWait) + " begin again",
		"after " + inWords(warmUpTime) + " of failed checks if it answers",
		"5xx is enough after " + inWords(warmUpLimit),
		"most requests in the last " + inWords(SuccessWindow),
		"with a timeout of " + inWords(SuccessWindow),
	} {
		if !strings.Contains(manual, want) {
			t.Errorf("docs/reference/health.md does not say %q", want)
		}
	}
}
