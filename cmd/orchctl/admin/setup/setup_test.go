package setup

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// slowSSH connects at once, but ends each later script only when its step has been reported, or after 30 s.
const slowSSH = `read -r -d '' script
await() { until grep -q "$1" progress || ((SECONDS > 30)); do sleep 0.2; done; }
target=${*: -2:1}
echo ` + outputMarker + `
echo >>"calls-$target"
case $(($(wc -l <"calls-$target"))) in
1) echo root ;;
2) await "$target  waiting: inspecting"; cat "facts-$target" ;;
3) await "waiting: testing"; exit 1 ;;
*) exit 1 ;;
esac`

func TestSlowChecksSayWhatTheyWaitFor(t *testing.T) {
	testutil.SlowTier(t)
	t.Chdir(t.TempDir())
	replaceSSH(t, slowSSH)
	progress, err := os.Create("progress")
	if err != nil {
		t.Fatal(err)
	}
	defer progress.Close()

	r := &runner{cfg: Config{WireGuard: "off", Progress: progress}, release: testRelease}
	for i, target := range []string{"n1", "n2"} {
		if err := os.WriteFile("facts-"+target, fmt.Appendf(nil, bareFacts, i+1), 0o600); err != nil {
			t.Fatal(err)
		}
		r.machines = append(r.machines, &machine{target: target})
	}

	_, problems := r.check(t.Context())
	got, _ := os.ReadFile("progress")
	for _, want := range []string{"n1  waiting: inspecting the machine", "n2  waiting: inspecting the machine",
		"n1  waiting: testing the ports between the machines"} {
		if !strings.Contains(string(got), want) {
			t.Errorf("progress = %q, want %q; the checks found: %v", got, want, problems)
		}
	}
}
