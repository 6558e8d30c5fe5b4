package control

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"orch/agent/api/scope"
	"orch/agent/lib/backoff"
	"orch/fsm"
	"orch/fsm/appspec"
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

	rollbackReason = "its project is being rolled back"
)

// planDataRollbacks drives each rollback with data to its end.
func planDataRollbacks(v *fsm.State, now int64) (plan []Action) {
	for _, h := range v.Histories {
		r := h.Rollback
		if !r.InProgress() {
			continue
		}

		advance := fsm.AdvanceDataRollback{Project: h.Project, Index: r.Index}
		awaitsImage, failure := rollbackImageProgress(v, h, now)
		done := v.RollbackPhaseDone(h)
		if failure == "" && !done {
			failure = rollbackFailure(v, h, now)
		}

		switch {
		case failure != "":
			advance.Failure = failure
			plan = append(plan, Action{advance, failure})
		case awaitsImage:
		case done:
			plan = append(plan, Action{advance, "the rollback has finished " + string(r.Phase)})
		default:
			plan = append(plan, rollbackSteps(v, h, now)...)
		}
	}

	return limitActions(plan)
}

// hasStarted reports whether the services that depend on one may start.
func hasStarted(v *fsm.State, service string) bool {
	sv, _ := v.Service(service)
	return !sv.Stopped && (len(sv.FinishedContainers()) > 0 || len(v.Rotation(service)) > 0)
}

// rollbackSteps returns the actions of a rollback's phase. The loop of standby copies does the saving.
func rollbackSteps(v *fsm.State, h fsm.ProjectHistory, now int64) []Action {
	switch h.Rollback.Phase {
	case fsm.RollbackStopping:
		return rollbackStops(v, h, now)
	case fsm.RollbackRestoring:
		return rollbackRestores(v, h, now)
	case fsm.RollbackStarting:
		return rollbackStarts(v, h, now)
	}
	return nil
}

// keepsOrder reports whether a phase still follows depends_on, which it does only until it is late.
// The time that the nodes took to fetch its images does not count.
func keepsOrder(v *fsm.State, h fsm.ProjectHistory, now int64) bool {
	since := h.Rollback.Since
	for _, r := range revisionsToFetch(v, h) {
		image, _ := v.Image(r.ImageKey())
		for _, c := range image.Copies {
			since = max(since, c.At)
		}
	}
	return now-since < rollbackPatience.Milliseconds()
}

// rollbackStops stops the workers, and then each other service after those that depend on it.
func rollbackStops(v *fsm.State, h fsm.ProjectHistory, now int64) (plan []Action) {
	services := v.ProjectServices(h.Project)

	var rows []fsm.Container
	for _, sv := range services {
		rows = append(rows, v.Rows(sv.Name)...)
	}
	awaitsWorkers := len(unstoppedWorkers(v, rows)) > 0 && stuckWorker(v, rows, now) == ""
	isOrdered := keepsOrder(v, h, now-longestWorkerGrace(services).Milliseconds())

	for _, sv := range services {
		if sv.Stopped || sv.Removing || (awaitsWorkers && !sv.IsWorker()) {
			continue
		}
		stillUsed := slices.ContainsFunc(services, func(other fsm.Service) bool {
			return other.Spec.DependsOn[sv.Name] != "" && !v.ServiceAtRest(other)
		})
		if stillUsed && !sv.IsWorker() && isOrdered {
			continue
		}
		stop := fsm.StopService{Service: sv.Name, Stopped: true, Rollback: h.Rollback.Index}
		plan = append(plan, Action{stop, rollbackReason})
	}
	return plan
}

// rollbackStarts starts each service that ran before, after those that it depends on.
func rollbackStarts(v *fsm.State, h fsm.ProjectHistory, now int64) (plan []Action) {
	r := h.Rollback
	for _, sv := range v.ProjectServices(h.Project) {
		if !sv.Stopped || !slices.Contains(r.Running, sv.Name) {
			continue
		}
		awaitsDependency := slices.ContainsFunc(r.Running, func(name string) bool {
			return sv.Spec.DependsOn[name] != "" && !hasStarted(v, name)
		})
		if awaitsDependency && keepsOrder(v, h, now) {
			continue
		}
		start := fsm.StopService{Service: sv.Name, Stopped: false, Rollback: r.Index}
		plan = append(plan, Action{start, rollbackReason})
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
			if !slices.Contains(r.Pending, member.Key) {
				continue
			}

			saved, _ := source.Volume(member.Key)
			from := fsm.RestoreSource{Key: member.Key, Backup: saved.Backup, At: saved.Copy.At}
			c.Volumes = append(c.Volumes, fsm.RestoredVolume{Key: member.Key, Epoch: member.Epoch, From: from})
			due = due && isRollbackRestoreDue(v, r, member, now)
		}

		if !due || len(c.Volumes) == 0 || c.Volumes[0].Key != key {
			continue
		}

		if node, err := v.ChooseRestoreNode(c.Volumes); err == nil {
			c.Node = node
			plan = append(plan, Action{c, rollbackReason})
		}
	}

	return plan
}

// isRollbackRestoreDue reports whether a volume is free, and the wait after a failed attempt is over.
func isRollbackRestoreDue(v *fsm.State, r fsm.DataRollback, volume fsm.VolumeRecord, now int64) bool {
	last, _ := v.LastRestore(volume.Key)
	if last.Active() || volume.Moving() {
		return false
	}
	isFirstAttempt := last.ID < r.Index
	wait := backoff.Doubled(minRestoreRetry, last.Failures-1, maxRollbackRetry).Milliseconds()
	return isFirstAttempt || now >= last.Since+wait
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
	underWay := status == fsm.CheckpointCopying || status == fsm.CheckpointUploading
	if !underWay || c.Failure.Count >= maxRollbackFailures {
		return reasonOrDefault(c.Failure.Reason)
	}

	patience := rollbackPatience.Milliseconds()
	for _, saved := range c.Volumes {
		_, obstacle := v.StandbySource(saved.Key)
		holder, _ := v.Node(saved.Copy.Node)
		switch {
		case saved.Copy.ID == 0 && obstacle != nil && now-c.At >= patience:
			return refusalText(obstacle)
		case saved.Copy.ID != 0 && saved.Backup == "" && isDown(holder.Status) && now-holder.Since >= patience:
			return fmt.Sprintf("node %s is down", holder.ID)
		}
	}

	return ""
}

// revisionsToFetch returns the revisions whose images a rollback with data must have to go on. Once it restores
// volumes, it can no longer be given up for an image.
func revisionsToFetch(v *fsm.State, h fsm.ProjectHistory) []fsm.Revision {
	if h.Rollback.Phase == fsm.RollbackRestoring {
		return nil
	}
	return v.DataRollbackRevisions(h)
}

// rollbackImageProgress reports whether a rollback with data waits for an image, or why it cannot get one.
func rollbackImageProgress(v *fsm.State, h fsm.ProjectHistory, now int64) (waits bool, failure string) {
	for _, r := range revisionsToFetch(v, h) {
		image, tracked := v.Image(r.ImageKey())
		if !tracked {
			continue
		}

		var available, fetching bool
		var nodeFailure string
		for _, n := range possibleNodes(v, r.Spec) {
			switch c := image.On(n.ID); {
			case c.Has:
				available = true
			case pullFailedSince(c, h.Rollback.Since, now):
				nodeFailure = fmt.Sprintf("node %s cannot get image %s: %s", n.ID, r.Spec.Image, c.Reason)
				if hasData(v, r.Spec) && hostsService(v, r.Spec, n.ID) {
					return false, nodeFailure
				}
			default:
				fetching = true
				waits = waits || hostsService(v, r.Spec, n.ID)
			}
		}

		if !available && fetching {
			waits = true
		} else if !available {
			failure = cmp.Or(failure, nodeFailure)
		}
	}

	return waits, failure
}

// dataRollbackImages returns the copies that the next step of a rollback with data relies on.
func dataRollbackImages(v *fsm.State, h fsm.ProjectHistory) (required []requiredImage) {
	for _, r := range revisionsToFetch(v, h) {
		image, _ := v.Image(r.ImageKey())
		for _, n := range possibleNodes(v, r.Spec) {
			mayStartThere := !hasData(v, r.Spec) || hostsService(v, r.Spec, n.ID)
			if mayStartThere && image.On(n.ID).Has {
				bestEffort := !hasRowOn(v, r.Spec.Name, n.ID)
				required = append(required, requiredImage{nodeImage{n.ID, image.Key}, bestEffort})
			}
		}
	}
	return required
}

// possibleNodes returns the nodes on which a service may start after a rollback.
func possibleNodes(v *fsm.State, spec appspec.Spec) (nodes []fsm.Node) {
	for _, n := range v.Nodes {
		if isEligible(spec, n) || (!isDown(n.Status) && hostsService(v, spec, n.ID)) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// hostsService reports whether a node has a container of a service, or a volume of the spec.
func hostsService(v *fsm.State, spec appspec.Spec, node string) bool {
	return hasRowOn(v, spec.Name, node) || slices.ContainsFunc(v.Volumes, func(r fsm.VolumeRecord) bool {
		_, mounted := spec.Volume(r.Name())
		return mounted && r.Node == node
	})
}

func hasRowOn(v *fsm.State, service, node string) bool {
	return slices.ContainsFunc(v.Rows(service), func(row fsm.Container) bool { return row.Node == node })
}

// planAtomic finishes each 'apply --atomic' that has succeeded, or that has failed or passed its deadline while no
// orchctl is there to roll it back.
func planAtomic(v *fsm.State, now int64) []Action {
	var plan []Action
	for _, h := range v.Histories {
		if !v.AtomicDue(h.Project, now) {
			continue
		}
		c := fsm.FinishAtomic{Project: h.Project, Base: h.Latest().Number}
		if err := checkAtomicScope(v, h); err != nil {
			c.Refusal = err.Error()
		}
		plan = append(plan, Action{c, fmt.Sprintf("deployment %d has ended or passed its deadline", c.Base)})
	}
	return limitActions(plan)
}

// checkAtomicScope refuses a rollback that the deadline's user could not ask for, such as one to a host path.
func checkAtomicScope(v *fsm.State, h fsm.ProjectHistory) error {
	projects := h.Latest().DeadlineScope
	to, err := v.AtomicTarget(h.Project)
	if projects == "" || err != nil { // the state machine finds that error too
		return nil
	}
	return scope.New(v, projects).CheckCommand(fsm.RollBackProject{Project: h.Project, To: to.Number})
}
