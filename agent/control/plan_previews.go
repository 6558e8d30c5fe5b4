package control

import (
	"slices"

	"orch/fsm"
)

// planPreviewRemovals removes the previews that have expired at now (ms), and continues the removals that have begun.
func planPreviewRemovals(v *fsm.State, now int64) (actions []Action) {
	for i := range v.Projects {
		switch project, p := v.Projects[i].Name, &v.Projects[i].Preview; {
		case p.Removing && v.PreviewRemovalWait(project) == "":
			actions = append(actions, Action{fsm.PurgePreview{Project: project}, "the preview's services are gone"})
		case p.Parent != "" && !p.Removing && p.Expires <= now:
			actions = append(actions, Action{fsm.RemovePreview{Parent: p.Parent, Name: p.Name, Expired: p.Expires}, "the preview has expired"})
		}
	}
	return limitActions(actions)
}

// previewOrdersLast holds back the orders for previews while any other is due. They also leave room for
// one that becomes due while they run.
func previewOrdersLast(v *fsm.State, orders []string) []string {
	if len(orders) == 0 {
		return nil
	}
	hosts := v.PreviewOnlyHosts()
	if others := slices.DeleteFunc(slices.Clone(orders), func(name string) bool { return hosts[name] }); len(others) > 0 {
		return others
	}
	return orders[:min(len(orders), maxOrders-1)]
}
