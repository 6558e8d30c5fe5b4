package compose

import (
	"fmt"
	"maps"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
)

// convertLifecycle reports restart and depends_on settings. Services are applied in dependency order,
// and containers that exit are always restarted.
func (cr *converter) convertLifecycle(s types.ServiceConfig, _ specDraft) {
	if s.Restart == types.RestartPolicyNo {
		cr.addNote("ignored: a container that exits is always restarted", "services", s.Name, "restart")
	}
	for _, other := range slices.Sorted(maps.Keys(s.DependsOn)) {
		if s.DependsOn[other].Condition == types.ServiceConditionCompletedSuccessfully {
			cr.addError(fmt.Sprintf("%s waits for %s to complete, but the cluster only runs long-running services. Run it separately first ('docker compose run %s'), and move that service and this dependency to compose.override.yaml, which only 'docker compose' reads",
				s.Name, other, other),
				"services", s.Name, "depends_on", other)
			continue
		}
		cr.addNoteOnce("services are applied in this order but do not wait for each other to be ready: a container that exits because of that is restarted",
			"services", s.Name, "depends_on")
	}
}
