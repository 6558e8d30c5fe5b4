package machines_test

import (
	"strings"

	"orch/fsm"
)

// checkNoOutdatedVolumes fails after a false alarm, even one that has ended.
func (s *scenario) checkNoOutdatedVolumes() {
	s.t.Helper()
	for line := range strings.Lines(s.output(s.Machines[0], "orchctl events -o wide")) {
		if strings.Contains(line, fsm.EventVolumeOutdated) {
			s.t.Errorf("a volume was reported as gone back in time: %s", line)
		}
	}
}
