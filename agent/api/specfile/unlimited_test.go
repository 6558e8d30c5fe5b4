package specfile

import (
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func TestUnlimitedRoundTrips(t *testing.T) {
	specs, err := Parse("f.yaml", []byte("name: a\nimage: a\nmax_body: Unlimited\nresources: {memory_mib: unlimited, swap_mib: -1, cpus: unlimited}\n"))
	if err != nil {
		t.Fatal(err)
	}
	want := appspec.Resources{MemoryMiB: appspec.Unlimited, SwapMiB: appspec.Unlimited, CPUs: appspec.Unlimited,
		Pids: 256}
	if s := specs[0]; s.Resources != want || s.MaxBody != appspec.Unlimited {
		t.Errorf("resources = %+v, max_body = %d; want no limits", s.Resources, s.MaxBody)
	}
	if text, err := Marshal(specs[0]); err != nil || strings.Count(string(text), ": unlimited\n") != 4 {
		t.Errorf("Marshal = %s, %v; want four keys that are unlimited", text, err)
	}
}
