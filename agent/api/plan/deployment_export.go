package plan

import (
	"slices"

	"orch/fsm"
)

// latestChange returns the last of the deployments that may have changed specs or data, or the zero value. Where
// the history has a gap, the deployment after the gap stands for those that were dropped.
func latestChange(deployments []fsm.Deployment) fsm.Deployment {
	for i, d := range slices.Backward(deployments) {
		var previous uint64
		if i > 0 {
			previous = deployments[i-1].Number
		}

		command := d.Request.Command
		changesNothing := command == fsm.CommandRestart || command == fsm.CommandUpgrade || d.IsRemoval()
		if !changesNothing || previous+1 != d.Number {
			return d
		}
	}
	return fsm.Deployment{}
}

// HasUnreturnedSpecs reports whether a rollback with data has yet to return the services to their earlier revisions.
func HasUnreturnedSpecs(h fsm.ProjectHistory) bool {
	return h.Rollback.InProgress() && h.Rollback.Phase != fsm.RollbackStarting
}

// settledDeployments leaves out a rollback with data that has yet to return the services.
func settledDeployments(h fsm.ProjectHistory) []fsm.Deployment {
	if HasUnreturnedSpecs(h) {
		return h.Deployments[:len(h.Deployments)-1]
	}
	return h.Deployments
}

// DeploymentOfSpecs returns the deployment that the specs of a project are from, or the zero value.
func DeploymentOfSpecs(h fsm.ProjectHistory) fsm.Deployment {
	return latestChange(settledDeployments(h))
}

// DeploymentOfCopy returns the deployment that the data in a standby copy are from, or the zero value. The data
// are from a rollback only once that has replaced the volume.
func DeploymentOfCopy(h fsm.ProjectHistory, key string, c fsm.StandbyCopy) fsm.Deployment {
	for i, d := range slices.Backward(h.Deployments) {
		precedesCopy := d.Index < c.ID || d.At < c.At
		awaitsRestore := slices.Contains(d.Volumes, key) && c.Epoch < d.Index && !c.Dump
		if precedesCopy && !awaitsRestore {
			return latestChange(h.Deployments[:i+1])
		}
	}
	return fsm.Deployment{}
}

// RollbackOfCheckpoint returns the rollback with data that has taken a checkpoint of the present, or the zero value.
func RollbackOfCheckpoint(h fsm.ProjectHistory, checkpoint uint64) fsm.Deployment {
	for _, d := range slices.Backward(h.Deployments) {
		if d.Index < checkpoint {
			return d
		}
	}
	return fsm.Deployment{}
}

// CompletedDataRollbacks returns the rollbacks that have restored their volumes and revisions, oldest first.
// The leader calls it for every project after every log entry, so it copies no other deployment.
func CompletedDataRollbacks(h fsm.ProjectHistory) (rollbacks []fsm.Deployment) {
	for _, d := range settledDeployments(h) {
		if d.RestoresData() {
			rollbacks = append(rollbacks, d)
		}
	}
	return rollbacks
}

// UnexportedRollback is a rollback with data whose specs the newest export lacks.
type UnexportedRollback struct {
	Deployment uint64
	// At is the timestamp (ms) at which the services returned to their revisions.
	At int64
}

// FindUnexportedRollback returns the latest rollback with data of a project, if the cluster has yet to export it.
func FindUnexportedRollback(v *fsm.State, h fsm.ProjectHistory) (UnexportedRollback, bool) {
	rollbacks := CompletedDataRollbacks(h)
	if len(rollbacks) == 0 || !v.StoresExports() {
		return UnexportedRollback{}, false
	}

	d := rollbacks[len(rollbacks)-1]
	at := d.At
	for _, entry := range d.Services {
		sv, _ := v.Service(entry.Name)
		for _, r := range sv.Revisions {
			if r.Number == entry.Rollout && r.DataRestored {
				at = max(at, r.At)
			}
		}
	}

	// Index counts failed attempts too, but At is only that of a stored export.
	isStored := v.Export.Index > d.Index && v.Export.At >= at
	return UnexportedRollback{Deployment: d.Number, At: at}, !isStored
}

// describeExport records whether a deployment is a rollback with data that awaits its export.
func (d *DeploymentInfo) describeExport(v *fsm.State, h fsm.ProjectHistory) {
	rollback, unexported := FindUnexportedRollback(v, h)
	d.ExportPending = unexported && rollback.Deployment == d.Number
	if d.ExportPending && !v.Export.Pending() {
		d.ExportError = v.Export.Failure.Reason
	}
}
