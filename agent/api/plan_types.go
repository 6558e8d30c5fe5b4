package api

import (
	"time"

	"orch/agent/api/plan"
	"orch/agent/api/specfile"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Plans and the volumes that they refer to. Package plan documents the fields.
type (
	Plan             = plan.Plan             // what applying a spec would do
	Change           = plan.Change           // a spec key whose value changes
	PlanRow          = plan.PlanRow          // what happens to one container
	PlanVolume       = plan.PlanVolume       // a volume of a service after the apply
	PlanBefore       = plan.PlanBefore       // what happens to the before command
	PlanPortMove     = plan.PlanPortMove     // a container that gives up its port
	PlanStaleAlias   = plan.PlanStaleAlias   // an alias that running containers resolve to another service
	RolledBack       = plan.RolledBack       // the response to a rollback
	RollbackPlan     = plan.RollbackPlan     // what a rollback would do
	MovePlan         = plan.MovePlan         // what moving a volume does
	ImportOptions    = plan.ImportOptions    // where an archive is imported
	ImportPlan       = plan.ImportPlan       // what an import does
	RestorePlan      = plan.RestorePlan      // what a restore does
	VolumeInfo       = plan.VolumeInfo       // a line of `volume ls`
	VolumeStatus     = plan.VolumeStatus     // the machine-readable status of a volume
	VolumeProtection = plan.VolumeProtection // the status of a volume's standby copy and backups
	BackupStageInfo  = plan.BackupStageInfo  // one stage of VolumeProtection
)

// Deployments, and the ways to undo them.
type (
	DeploymentInfo      = plan.DeploymentInfo      // a line of a project's `history`
	WayBackInfo         = plan.WayBackInfo         // how a project can return to a deployment
	CheckpointInfo      = plan.CheckpointInfo      // the status of a checkpoint
	CheckpointPlan      = plan.CheckpointPlan      // the volumes that a checkpoint gets
	NextCheckpoint      = plan.NextCheckpoint      // the checkpoint that a project's next migration would get
	ListedCheckpoint    = plan.ListedCheckpoint    // a checkpoint among the backups of a volume
	SkippedVolume       = plan.SkippedVolume       // a volume that can have no checkpoint
	ProjectRollbackPlan = plan.ProjectRollbackPlan // what the rollback of a project does
)

// Opened backups.
type (
	StoredSnapshot = plan.StoredSnapshot // a backup or a checkpoint of one volume
	OpenedVolume   = plan.OpenedVolume   // a volume of the copy, and the time of its data
	OpenedService  = plan.OpenedService  // a service of the copy, and its revision
)

// The values of VolumeInfo.Status.
const (
	VolumeReady        = plan.VolumeReady
	VolumeMoving       = plan.VolumeMoving
	VolumeMissing      = plan.VolumeMissing
	VolumeNodeDown     = plan.VolumeNodeDown
	VolumeNotCreated   = plan.VolumeNotCreated
	VolumeChoiceNeeded = plan.VolumeChoiceNeeded
	VolumeUnconfirmed  = plan.VolumeUnconfirmed
	VolumeRemoving     = plan.VolumeRemoving
	VolumeUnused       = plan.VolumeUnused
)

// planOf returns what applying spec to v would do, given the resolved image. With restart, every
// container is replaced even if nothing has changed.
func planOf(v *fsm.State, spec appspec.Spec, image fsm.Image, restart bool) Plan {
	return plan.Service(v, spec, image, restart, specfile.AllowedPrefixes)
}

// Diff lists the keys that differ between two specs, sorted, without values that may be secret.
func Diff(a, b appspec.Spec) []Change { return plan.Diff(a, b) }

// UnscopedWarning explains the risk of a volume without a scope, or returns "".
func UnscopedWarning(v *fsm.State, spec appspec.Spec, x appspec.Volume) string {
	return plan.UnscopedWarning(v, spec, x)
}

// FormatAge rounds an age down to one unit, as in 45s, 90m, 30h or 3d.
func FormatAge(age time.Duration) string { return plan.FormatAge(age) }
