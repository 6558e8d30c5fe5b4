package specfile

import (
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func parseAlert(value string) ([]appspec.Spec, error) {
	return Parse("f.yaml", []byte("name: web\nimage: a\nalert: "+value+"\n"))
}

func TestAlertIsNormalizedAndWrittenBack(t *testing.T) {
	for value, want := range map[string]struct {
		rules appspec.AlertRules
		text  string
	}{
		"{}": {},
		"{errors: 5.0 %, p95: 2000ms}": {appspec.AlertRules{Errors: "5%", P95: "2s"},
			"alert:\n  errors: 5%\n  p95: 2s\n"},
		"{memory: 100%}": {appspec.AlertRules{Memory: "100%"}, "alert:\n  memory: 100%\n"},
		"{errors: off}":  {appspec.AlertRules{Errors: "off"}, "alert:\n  errors: \"off\"\n"},
		"{p95: 'off'}":   {appspec.AlertRules{P95: "off"}, "alert:\n  p95: \"off\"\n"},
	} {
		specs, err := parseAlert(value)
		if err != nil || specs[0].Alert != want.rules {
			t.Errorf("%s: %+v, %v; want %+v", value, specs, err, want.rules)
			continue
		}
		if text, err := Marshal(specs[0]); err != nil || string(text) != "name: web\nimage: a\n"+want.text {
			t.Errorf("%s is written as %q, %v; want it to end with %q", value, text, err, want.text)
		}
	}
}

func TestInvalidAlertIsRefused(t *testing.T) {
	const percentage, duration = "expected a percentage above 0%", "expected a duration such as 2s or 500ms, or off"
	for key, tt := range map[string]struct {
		want   string
		values []string
	}{
		"errors": {percentage, []string{"10", "0.1", "0", "0%", "-1%", "101%", "false", "true"}},
		"memory": {percentage, []string{"90", "0%", "101%", "512MiB", "false"}},
		"p95":    {duration, []string{"2", "0", "0s", "-1s", "5%", "false"}},
	} {
		for _, value := range tt.values {
			_, err := parseAlert("{" + key + ": " + value + "}")
			if err == nil || !strings.Contains(err.Error(), "f.yaml:3: alert."+key+": "+tt.want) {
				t.Errorf("%s: %s: error = %v, want %q", key, value, err, tt.want)
			}
		}
	}
	if _, err := parseAlert("off"); err == nil || !strings.Contains(err.Error(), "valid keys are errors, memory, p95") {
		t.Errorf("alert: off: error = %v, want the valid keys", err)
	}
}
