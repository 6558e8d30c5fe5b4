package control

import (
	"fmt"
	"slices"
	"time"

	"orch/agent/internal/backoff"
	"orch/fsm"
)

const (
	// rollbackPatience is how long a rollback with data waits for the order of depends_on, or for a volume
	// or node that it needs to save the present.
	rollbackPatience = 2 * time.Minute
	// maxRollbackFailures is the number of failed copies, uploads or restores after which a rollback that
	// has replaced no data is given up.
	maxRollbackFailures = 3
	// maxRollbackRetry bounds the wait after a failed restore, because the project is down meanwhile.
	maxRollbackRetry = time.Minute
)

// planDataRollbacks drives each rollback with data to its end.
func planDataRollbacks(v *fsm.State, now int64) (plan []Action) {
	for _, h := range v.Histories {
		r := h.Rollback
		if r.Phase == "" {
			continue
		}
		late := now-r.Since >= rollbackPatience.Milliseconds()
		advance := fsm.AdvanceDataRollback{Project: h.Project, Index: r.Index}
		if v.RollbackPhaseDone(h) {
			plan = append(plan, Action{advance, "the rollback has finished " + string(r.Phase)})
		} else if advance.Failure = rollbackFailure(v, h, now); advance.Failure != "" {
			plan = append(plan, Action{advance, advance.Failure})
		} else {
			plan = append(plan, rollbackSteps(v, h, now, late)...)
		}
	}
	return limitActions(plan)
}

// hasStarted reports whether the services that depend on one may start.
func hasStarted(v *fsm.State, service string) bool {
	sv, _ := v.Service(service)
	return !sv.Stopped && (len(sv.FinishedContainers()) > 0 || len(v.Rotation(service)) > 0)
}

// rollbackSteps returns the actions of a rollback's phase. Once it is late, depends_on no longer counts.
func rollbackSteps(v *fsm.State, h fsm.ProjectHistory, now int64, late bool) (plan []Action) {
	r, services := h.Rollback, v.ProjectServices(h.Project)
	if r.Phase == fsm.RollbackRestoring {
		return rollbackRestores(v, h, now)
	}
	for _, sv := range services {
		stillUsed := slices.ContainsFunc(services, func(other fsm.Service) bool {
			return other.Spec.DependsOn[sv.Name] != "" && !v.ServiceAtRest(other)
		})
		waits := slices.ContainsFunc(r.Running, func(name string) bool {
			return sv.Spec.DependsOn[name] != "" && !hasStarted(v, name)
		})
		stops := r.Phase == fsm.RollbackStopping && !sv.Stopped && !sv.Removing && (!stillUsed || late)
		ran := slices.Contains(r.Running, sv.Name)
		starts := r.Phase == fsm.RollbackStarting && sv.Stopped && ran && (!waits || late)
		if stops || starts {
			c := fsm.StopService{Service: sv.Name, Stopped: stops, Rollback: r.Index}
			plan = append(plan, Action{c, "its project is being rolled back"})
		}
	}
	return plan
}

// rollbackRestores begins one restore for each group of volumes that are mounted together.
func rollbackRestores(v *fsm.State, h fsm.ProjectHistory, now int64) (plan []Action) {
	r := h.Rollback
	source, _ := h.Checkpoint(r.Source)
	for _, key := range r.Pending {
		c := fsm.BeginRestore{Request: fmt.Sprintf("%s-%d", key, v.Applied), Rollback: r.Index}
		due := true
		for _, member := range v.VolumeGroup(key) {
			if saved, _ := source.Volume(member.Key); slices.Contains(r.Pending, member.Key) {
				from := fsm.RestoreSource{Key: member.Key, Backup: saved.Backup, At: saved.Copy.At}
				c.Volumes = append(c.Volumes, fsm.RestoredVolume{Key: member.Key, Epoch: member.Epoch, From: from})
				last, _ := v.LastRestore(member.Key)
				wait := backoff.Doubled(minRestoreRetry, last.Failures-1, maxRollbackRetry).Milliseconds()
				due = due && !last.Active() && !member.Moving() && (last.ID < r.Index || now >= last.Since+wait)
			}
		}
		if !due || len(c.Volumes) == 0 || c.Volumes[0].Key != key {
			continue
		}
		if node, err := v.ChooseRestoreNode(c.Volumes); err == nil {
			c.Node = node
			plan = append(plan, Action{c, "its project is being rolled back"})
		}
	}
	return plan
}

// rollbackFailure returns why a rollback is given up, or "". Once it has replaced data, it keeps trying while it can.
func rollbackFailure(v *fsm.State, h fsm.ProjectHistory, now int64) string {
	r := h.Rollback
	if r.Phase == fsm.RollbackSaving {
		if reason := saveFailure(v, h, now); reason != "" {
			return "the present data could not be saved: " + reason
		}
	}
	if v.RollbackSourceLost(h) {
		return "the backup repository was replaced"
	}
	for _, key := range r.Pending {
		last, _ := v.LastRestore(key)
		failing := last.ID > r.Index && last.Phase == fsm.RestoreFailed && last.Failures >= maxRollbackFailures
		if r.Phase == fsm.RollbackRestoring && !r.Replaced && failing {
			return fmt.Sprintf("volume %s could not be restored: %s", key, last.Reason)
		}
	}
	return ""
}

func saveFailure(v *fsm.State, h fsm.ProjectHistory, now int64) string {
	c, _ := h.Checkpoint(h.Rollback.Index)
	status := v.CheckpointStatus(h, c.ID, now)
	if status != fsm.CheckpointCopying && status != fsm.CheckpointUploading || c.Failure.Count >= maxRollbackFailures {
		return reasonOrDefault(c.Failure.Reason)
	}
	for _, saved := range c.Volumes {
		_, obstacle := v.StandbySource(saved.Key)
		holder, _ := v.Node(saved.Copy.Node)
		switch patience := rollbackPatience.Milliseconds(); {
		case saved.Copy.ID == 0 && obstacle != nil && now-c.At >= patience:
			return refusalText(obstacle)
		case saved.Copy.ID != 0 && saved.Backup == "" && isDown(holder.Status) && now-holder.Since >= patience:
			return fmt.Sprintf("node %s is down", holder.ID)
		}
	}
	return ""
}
