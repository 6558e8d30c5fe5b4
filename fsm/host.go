package fsm

import (
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// hostChangeSuffix returns the suffix of an event that lists a service's new hosts, or "" if they
// are unchanged. The text is part of the replicated state.
func hostChangeSuffix(before, after appspec.Spec) string {
	switch {
	case slices.Equal(before.Hosts, after.Hosts):
		return ""
	case len(after.Hosts) == 0:
		return "; answers to every name"
	}
	return "; answers to " + strings.Join(after.Hosts, ", ")
}
