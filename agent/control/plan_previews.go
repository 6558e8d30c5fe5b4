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

// planPreviewEvictions puts the previews to sleep whose containers cannot move off a node that is drained
// or leaving. The next request starts them on another.
func planPreviewEvictions(v *fsm.State, now int64) (actions []Action) {
	if !slices.ContainsFunc(v.Nodes, fsm.Node.Drained) {
		return nil
	}
	for _, p := range awakePreviews(v) {
		rows := p.rows(v)
		i := slices.IndexFunc(rows, func(row fsm.Container) bool {
			sv, _ := v.Service(row.Service)
			n, _ := v.Node(row.Node)
			return row.Desired == fsm.Running && n.Drained() && isEvicted(v, sv, row) &&
				replicaSetDuringTask(v, sv, optionalMoves{}, now).moveObstacle(v, row.Node, now) != ""
		})
		if i >= 0 && !p.isBusy(v, now) {
			actions = append(actions, p.sleep(rows[i].Service+" cannot move off node "+rows[i].Node))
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
