package compose

import (
	"fmt"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/scripts/testkit/testutil"
)

func TestConversionAllocatesInProportionToServices(t *testing.T) {
	testutil.WithoutRace(t)
	t.Chdir(t.TempDir())

	cluster := func([]appspec.Spec) Cluster { return Cluster{Level: fsm.NewestLevel} }
	allocations := func(services int) float64 {
		var text strings.Builder
		text.WriteString("name: shop\nservices:\n  s0: {image: app}\n")
		for i := 1; i < services; i++ {
			fmt.Fprintf(&text, "  s%d: {image: app, depends_on: [s0], environment: {URL: 'http://s0:80'}}\n", i)
		}

		in := Input{Files: []File{{Name: "compose.yaml", Content: []byte(text.String())}}}
		return testing.AllocsPerRun(1, func() {
			p, err := ReadFiles(t.Context(), in, cluster)
			if err != nil || len(p.Specs) != services {
				t.Fatalf("got %d specs and the error %v, want %d specs", len(p.Specs), err, services)
			}
		})
	}

	if few, many := allocations(20), allocations(200); many > 11*few {
		t.Errorf("%.0f allocations for 20 services and %.0f for 200, want at most ten times as many", few, many)
	}
}
