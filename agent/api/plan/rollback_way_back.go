package plan

import (
	"cmp"
	"slices"
	"strings"

	"orch/fsm"
)

const lateCheckpoint = "the checkpoint was taken after another image was deployed"

// WayBackInfo is an fsm.WayBack for clients.
type WayBackInfo struct {
	// Summary says all of the following in a few words. Any details follow a colon.
	Summary string `json:"summary"`
	// Code is set if a rollback without data is accepted, and Current if that would change nothing.
	Code       bool   `json:"code"`
	Current    bool   `json:"current,omitempty"`
	CodeReason string `json:"code_reason,omitempty"`
	// Data is set if DataCommand is accepted. It restores Volumes from Checkpoint.
	Data        bool     `json:"data"`
	DataReason  string   `json:"data_reason,omitempty"`
	DataCommand string   `json:"data_command,omitempty"`
	Checkpoint  string   `json:"checkpoint,omitempty"`
	Volumes     []string `json:"volumes,omitempty"`
	// AfterNewImage is set if Checkpoint was taken after another image was deployed, which may have migrated.
	AfterNewImage bool `json:"after_new_image,omitempty"`
	// Undo is set if the deployment was rolled back, so that returning to it undoes that rollback.
	Undo bool `json:"undo,omitempty"`
	// Partial is set if that leaves out MissingVolumes or Databases. ExcludedVolumes have checkpoint: off.
	Partial         bool     `json:"partial,omitempty"`
	MissingVolumes  []string `json:"missing_volumes,omitempty"`
	Databases       []string `json:"databases,omitempty"`
	ExcludedVolumes []string `json:"excluded_volumes,omitempty"`
	// Removed are the deployment's services that were removed since, and which no rollback starts.
	Removed []string `json:"removed,omitempty"`
}

func describeWayBack(v *fsm.State, h fsm.ProjectHistory, to fsm.Deployment, now Now) *WayBackInfo {
	w := v.WayBack(h.Project, to, now.Cluster)
	info := &WayBackInfo{
		Code: w.CodeErr == nil, CodeReason: fsm.RollbackObstacle(w.CodeErr),
		Data: w.DataErr == nil, DataReason: fsm.RollbackObstacle(w.DataErr),
		Removed: slices.Concat(w.Absent, w.Readded),
	}
	info.Current = info.Code && w.Steps.Idle()
	info.Undo = rolledBackBy(v, h, to) != 0

	if !info.Data {
		info.Summary = info.summaryWithoutData(v, h, to, w)
		return info
	}

	info.DataCommand = v.DataRollbackCommand(h.Project, to.Number, w.Data.Volumes)
	if len(w.Data.Volumes) > 0 {
		info.Checkpoint = fsm.CheckpointName(to.NextCheckpoint)
	}

	info.Volumes = w.Data.Volumes
	info.AfterNewImage = w.AfterNewImage
	info.Partial = !w.Data.IsWhole()
	info.MissingVolumes = w.Data.Missing
	info.Databases = w.Data.Databases
	info.ExcludedVolumes = w.Data.Excluded
	info.Summary = info.summaryWithData(w)
	return info
}

// summaryWithoutData says why the data cannot return only where a user would want them to.
func (info WayBackInfo) summaryWithoutData(v *fsm.State, h fsm.ProjectHistory, to fsm.Deployment, w fsm.WayBack) string {
	hasData := len(w.Data.Volumes) > 0 || !w.Data.IsWhole()
	switch {
	case !info.Code:
		return "none: " + info.CodeReason
	case hasData && dataChangeSince(v, h, to) != "":
		return "code only: " + info.DataReason
	case info.Current && to.Number == h.Current().Number:
		return "current"
	case info.Current:
		return "same code"
	}
	return "code"
}

func (info WayBackInfo) summaryWithData(w fsm.WayBack) string {
	data := "data"
	var details []string
	if info.AfterNewImage {
		data = "later data"
		details = append(details, lateCheckpoint)
	}
	if info.Partial {
		data = "part of the data"
	}
	if gaps := dataGaps(w); gaps != "" {
		details = append(details, gaps)
	}

	summary := "code and " + data
	if !info.Code {
		summary = "only with " + data
	}
	if len(details) == 0 {
		return summary
	}

	return summary + ": " + strings.Join(details, "; ")
}

// rolledBackBy returns the rollback that has taken a deployment back. It is 0 if there is none, or if it was undone.
func rolledBackBy(v *fsm.State, h fsm.ProjectHistory, d fsm.Deployment) uint64 {
	by := v.RolledBackBy(h.Project, d)
	undoes := func(later fsm.Deployment) bool {
		returnsBeforeIt := later.To >= d.Number && later.To < by
		return later.Number > by && returnsBeforeIt && !later.EndedEarly()
	}
	if d.IsRemoval() || slices.ContainsFunc(h.Deployments, undoes) {
		return 0
	}
	return by
}

// dataGaps lists what a rollback with data does not bring back, or returns "".
func dataGaps(w fsm.WayBack) string {
	var gaps []string
	if !w.Data.IsWhole() {
		gaps = append(gaps, w.Data.Lacks())
	}
	if len(w.Data.Excluded) > 0 {
		gaps = append(gaps, "volume "+strings.Join(w.Data.Excluded, ", ")+" (checkpoint: off)")
	}
	if removed := slices.Concat(w.Absent, w.Readded); len(removed) > 0 {
		gaps = append(gaps, "service "+strings.Join(removed, ", ")+" (removed since)")
	}
	if len(gaps) == 0 {
		return ""
	}
	return "without " + strings.Join(gaps, " and ")
}

// checkpointLacks lists what the checkpoint from before a deployment lacks, or returns "".
func checkpointLacks(v *fsm.State, h fsm.ProjectHistory, d fsm.Deployment) string {
	id := d.Request.Checkpoint
	if _, kept := h.Checkpoint(id); !kept {
		return ""
	}
	before, _ := h.Deployment(cmp.Or(deploymentBefore(h, id), d.Number))
	return v.CheckpointCoverage(h.Project, before, id).Lacks()
}

// deploymentBefore returns the number of the last deployment whose data a checkpoint has, or 0.
func deploymentBefore(h fsm.ProjectHistory, checkpoint uint64) uint64 {
	for _, d := range slices.Backward(h.Deployments) {
		if checkpoint != 0 && d.NextCheckpoint == checkpoint && !d.IsRemoval() {
			return d.Number
		}
	}
	return 0
}
