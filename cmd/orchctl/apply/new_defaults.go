package apply

import (
	"slices"
	"strings"

	"orch/agent/api"
	"orch/cmd/orchctl/cli"
	"orch/fsm"
	"orch/fsm/appspec"
)

// A release's new defaults take effect in two steps. What the nodes decide changes with 'upgrade --finish'. What
// is derived from a file changes with the first apply after that; until then, the conversion leaves it out.

// noteAwaitedProtections says what a deployment lacks while the upgrade is unfinished.
func (a *applier) noteAwaitedProtections(plans []Result) {
	if a.projects.level >= fsm.SafeDefaultsLevel || allIdle(plans) {
		return
	}
	cli.PrintLine(a.Stderr, "note: some protections await 'orchctl upgrade --finish': until then, a version that "+
		"fails its requests or lacks a port still rolls out, other services do not wait for a migration, a "+
		"rollback can remove access rules, and an update drops what containers wrote to mounted source code and copies")
}

// isNewDefault reports whether an unchanged file can make that change once an upgrade is finished.
func isNewDefault(c api.Change) bool {
	switch {
	case strings.HasPrefix(c.Key, "depends_on."):
		return strings.Replace(c.To, appspec.OptionalSuffix, "", 1) == c.From
	case c.Key == "health.ignore_after":
		return c.From == ""
	case c.Key == "restart":
		return appspec.Spec{Restart: c.To}.LimitsRestarts() && !appspec.Spec{Restart: c.From}.LimitsRestarts()
	}
	return false
}

// fitsUnchangedFile reports whether a plan stops no container, and only adds new defaults or starts what stayed down.
// It needs no confirmation, so that a script can apply an unchanged file as before.
func fitsUnchangedFile(p api.Plan) bool {
	stops := slices.ContainsFunc(p.Rows, func(r api.PlanRow) bool { return r.Action != "keep" && r.Action != "place" })
	changesMore := slices.ContainsFunc(p.Changes, func(c api.Change) bool { return !isNewDefault(c) })
	return (len(p.Changes) > 0 || p.Reruns) && !stops && !changesMore
}
