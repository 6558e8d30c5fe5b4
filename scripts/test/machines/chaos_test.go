package machines_test

import (
	"slices"
	"strings"

	"orch/scripts/test/chaos"
	"orch/scripts/test/machines"
)

// runChaosCases runs chaos cases with a fixed seed. It finds the machines as `make chaos` does.
func (s *scenario) runChaosCases(names ...string) {
	s.t.Helper()
	found, err := machines.Find(s.ctx, s.Name)
	s.must(err)
	if !slices.EqualFunc(found.Machines, s.Machines, func(a, b *machines.Machine) bool { return a.Name == b.Name && a.Instance == b.Instance && a.IP == b.IP }) {
		s.t.Fatalf("found %v, want %v", found.Machines, s.Machines)
	}
	harness, err := chaos.Prepare(s.ctx, found, "../../..", s.t.TempDir())
	s.must(err)
	for _, name := range names {
		c, err := chaos.CaseByName(name)
		s.must(err)
		record, err := harness.Run(s.ctx, c, 1, s.t.Logf)
		s.must(err)
		result := chaos.Evaluate(c, record)
		var table strings.Builder
		s.must(chaos.PrintTable(&table, []chaos.Result{result}))
		s.t.Logf("\n%s", table.String())
		if len(result.Findings) > 0 {
			s.t.Errorf("chaos case %s failed", name)
		}
		s.logProgress(name)
	}
}
