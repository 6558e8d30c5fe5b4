package specfile

import (
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func TestMaxErrorsIsAPercentage(t *testing.T) {
	for value, want := range map[string]appspec.Percent{
		"5%": "5%", `"5 %"`: "5%", "5.0%": "5%", ".5%": "0.5%", "0%": "0%", "100%": "100%",
		"5": "", "0.05": "", "0": "", "-1%": "", "101%": "", "NaN%": "", "true": "",
	} {
		specs, err := Parse("f.yaml", []byte("name: web\nimage: a\nrollout: {max_errors: "+value+"}\n"))
		if want == "" {
			if err == nil || !strings.Contains(err.Error(), "f.yaml:3: rollout.max_errors: expected a percentage") {
				t.Errorf("%s: error = %v, want a refusal", value, err)
			}
		} else if err != nil || specs[0].Rollout.MaxErrors != want {
			t.Errorf("%s: %+v, %v; want %s", value, specs, err, want)
		}
	}
}
