package export

import (
	"slices"

	"orch/agent/api/plan"
	"orch/fsm"
)

// exportedDeployment is the deployment that a project's specs are from. Earlier releases do not store it.
type exportedDeployment struct {
	Number uint64 `json:"number,omitempty"`
	Index  uint64 `json:"index,omitempty"`
	// RollingBack is set if a rollback with data is about to replace the specs. Running are the services that the
	// rollback has stopped, or is about to.
	RollingBack bool     `json:"rolling_back,omitempty"`
	Running     []string `json:"running,omitempty"`
}

func exportDeployment(h fsm.ProjectHistory) exportedDeployment {
	d := plan.DeploymentOfSpecs(h)
	exported := exportedDeployment{Number: d.Number, Index: d.Index}
	if plan.HasUnreturnedSpecs(h) {
		exported.RollingBack = true
		exported.Running = h.Rollback.Running
	}
	return exported
}

// volumeRollback is the latest rollback that has replaced a volume's data.
type volumeRollback struct {
	Index uint64 `json:"index"` // of its deployment
	// Checkpoint has the data that it restored. It is 0 if the history no longer says which.
	Checkpoint uint64 `json:"checkpoint,omitempty"`
}

func exportVolumeRollback(h fsm.ProjectHistory, key string) volumeRollback {
	for _, d := range slices.Backward(plan.CompletedDataRollbacks(h)) {
		if slices.Contains(d.Volumes, key) {
			target, _ := h.Deployment(d.To)
			return volumeRollback{Index: d.Index, Checkpoint: target.NextCheckpoint}
		}
	}
	return volumeRollback{}
}

// staysStopped reports whether a restore is to leave a service stopped.
func staysStopped(v *fsm.State, sv fsm.Service) bool {
	if v.StoppedByRollback(sv) { // it may be the migration that the rollback has undone
		return true
	}

	rollback := v.History(sv.Spec.Project).Rollback
	isStarting := rollback.Phase == fsm.RollbackStarting && slices.Contains(rollback.Running, sv.Name)
	return sv.Stopped && !sv.StartPending && !isStarting
}
