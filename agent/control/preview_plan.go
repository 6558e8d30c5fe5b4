package control

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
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

// maxRolloutAwake is how long a rollout that gets nowhere keeps a preview awake.
const maxRolloutAwake = time.Hour

// awakePreview is a preview that has services and does not sleep.
type awakePreview struct {
	fsm.Project
	services []fsm.Service
}

// awakePreviews returns them, the longest idle first. Opened backups come last, because they cannot wake again.
func awakePreviews(v *fsm.State) (previews []awakePreview) {
	for i := range v.Projects {
		if p := &v.Projects[i]; p.Preview.Parent != "" && !p.Preview.Sleep.Asleep && !p.Preview.Removing {
			if services := v.ProjectServices(p.Name); len(services) > 0 {
				previews = append(previews, awakePreview{*p, services})
			}
		}
	}
	slices.SortStableFunc(previews, func(a, b awakePreview) int { return cmp.Compare(a.sleepOrder(), b.sleepOrder()) })
	return previews
}

func (p awakePreview) sleepOrder() int64 {
	if p.Preview.OpenedBackup {
		return math.MaxInt64
	}
	return p.Preview.Sleep.LastUsed
}

func (p awakePreview) idleTime(now int64) time.Duration {
	return time.Duration(now-p.Preview.Sleep.LastUsed) * time.Millisecond
}

// isBeingApplied reports whether a 'preview up' is running. That is a use, and so it does not keep the
// memory from other projects, as isBusy does.
func (p awakePreview) isBeingApplied(v *fsm.State, now int64) bool {
	name := p.Preview.Parent + "/" + p.Preview.Name
	return slices.ContainsFunc(v.ApplyLocks, func(l fsm.ApplyLock) bool { return l.Project == name && l.Expires > now })
}

// isBusy reports whether a stop would interrupt something that is expected to end.
func (p awakePreview) isBusy(v *fsm.State, now int64) bool {
	copying := slices.ContainsFunc(v.Volumes, func(r fsm.VolumeRecord) bool { return r.Project == p.Name && r.AwaitsCopy() })
	return copying || slices.ContainsFunc(p.services, func(sv fsm.Service) bool {
		rows := v.Rows(sv.Name)
		switch _, blocked := v.DependencyWait(sv); {
		case sv.Task.Phase == fsm.Running:
			return true
		case sv.Stopped || blocked || slices.ContainsFunc(rows, func(row fsm.Container) bool { return sv.Spec.RunOnce && row.Failures >= crashLoopRestarts }):
			return false
		case sv.Spec.RunOnce && len(rows) > 0:
			return true
		}
		return sv.Newest().Outcome == fsm.Rolling && now-sv.Newest().At < maxRolloutAwake.Milliseconds() && p.Preview.Sleep.NoRoom == ""
	})
}

// sleep frees the preview's memory and nodes. An opened backup never sleeps, so it ends instead.
func (p awakePreview) sleep(reason string) Action {
	if p.Preview.OpenedBackup {
		return Action{fsm.RemovePreview{Parent: p.Preview.Parent, Name: p.Preview.Name}, reason}
	}
	return Action{fsm.SleepPreview{Project: p.Name, LastUsed: p.Preview.Sleep.LastUsed, Reason: reason}, reason}
}

// planSleep puts previews to sleep that are idle or whose memory is needed, and records which ones have
// no room. Waking needs no plan: the report of a use does it.
func planSleep(v *fsm.State, now int64) (plan []Action) {
	previews := awakePreviews(v)
	for _, p := range previews {
		if p.Preview.OpenedBackup {
			continue
		}
		if limit := v.PreviewSettingsOf(p.Project).IdleLimit(); p.idleTime(now) >= limit && !p.isBeingApplied(v, now) && !p.isBusy(v, now) {
			plan = append(plan, p.sleep("not used for "+appspec.FormatDuration(limit)))
		}
	}

	if len(plan) > 0 || len(previews) == 0 {
		return limitActions(plan)
	}

	sr := newScheduler(v)
	for _, p := range previews {
		for _, row := range p.rows(v) {
			if node := targetNode(row); sr.memory.fit(node, 0, keptRow) != hasCapacity && !p.isBusy(v, now) {
				return []Action{p.sleep("other containers need the memory of node " + node)}
			}
		}
	}

	room := sr.previewRoom()
	for _, p := range previews {
		victims, noRoom := room.victimsFor(p, previews, now)
		if noRoom != p.Preview.Sleep.NoRoom {
			plan = append(plan, Action{fsm.SetPreviewRoom{Project: p.Name, NoRoom: noRoom}, cmp.Or(noRoom, "there is room")})
		}

		for _, victim := range victims {
			plan = append(plan, victim.sleep(fmt.Sprintf("preview %s needs its memory", p.Name)))
		}
		if len(victims) > 0 {
			break // the others are planned with what that leaves
		}
	}

	return limitActions(plan)
}
