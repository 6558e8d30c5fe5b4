package await

import (
	"slices"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
)

// withoutSkippedStops leaves out the containers that a rollout no longer waits for.
func (s watchedService) withoutSkippedStops() watchedService {
	s.rows = slices.DeleteFunc(slices.Clone(s.rows), func(row api.Row) bool { return row.StopSkipped })
	return s
}

// warnOfSkippedStops names the containers that a rollout has left running.
func warnOfSkippedStops(session *cli.Session, s watchedService) {
	for _, row := range s.rows {
		if row.StopSkipped {
			cli.PrintLine(session.Stderr, "warning: the old container %s/%d may still run on %s, which cannot stop it "+
				"now; see 'orchctl status'", row.Service, row.Number, row.Node)
		}
	}
}
