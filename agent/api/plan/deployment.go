package plan

import (
	"slices"
	"strings"
	"time"

	"orch/fsm"
)

// DeploymentInfo is a deployment as `history` shows it.
type DeploymentInfo struct {
	Number  uint64    `json:"number"`
	At      time.Time `json:"at"`
	By      string    `json:"by"`
	Command string    `json:"command"`
	Why     string    `json:"why"`
	Commit  string    `json:"commit,omitempty"`
	Subject string    `json:"subject,omitempty"` // of the commit
	// ImagesFrom is the project whose images it deployed, and ImagesCommit the commit that those were built from.
	ImagesFrom   string `json:"images_from,omitempty"`
	ImagesCommit string `json:"images_commit,omitempty"`
	// Notes are the checksums of the notes that orchctl has shown for it.
	Notes []uint32 `json:"notes,omitempty"`
	// Revisions are those that it made, by service. Dropped are the services that it removed or stopped.
	Revisions map[string]uint64 `json:"revisions"`
	Dropped   []string          `json:"dropped,omitempty"`
	Outcome   fsm.Outcome       `json:"outcome"`
	Reason    string            `json:"reason,omitempty"`
	// Changes say in a few words what is new in Revisions, as far as they are kept: "web 1.2 -> 1.3".
	Changes []string `json:"changes,omitempty"`
	// RolledBackBy is the deployment that has rolled it back, unless that was undone.
	RolledBackBy uint64 `json:"rolled_back_by,omitempty"`
	// To is the deployment that it returned to, as a rollback or after a failure with --atomic.
	To       uint64 `json:"to,omitempty"`
	Migrated bool   `json:"migrated"`
	// NewImage is set once it has started another image, which may have migrated by itself.
	NewImage bool `json:"new_image,omitempty"`
	// Checkpoint has the data from before it. NoCheckpoint is set if it needed one and has none.
	Checkpoint   *CheckpointInfo `json:"checkpoint,omitempty"`
	NoCheckpoint bool            `json:"no_checkpoint,omitempty"`
	// CheckpointLacks lists the data that Checkpoint does not have, as text.
	CheckpointLacks string `json:"checkpoint_lacks,omitempty"`
	// WayBack says how the project can return to it.
	WayBack *WayBackInfo `json:"way_back,omitempty"`
	// Volumes are those that it restores, and Undo is the command that reverses that, while one can.
	Volumes []string `json:"volumes,omitempty"`
	Undo    string   `json:"undo,omitempty"`
	// Open is the command that gives a copy of the data that it has set aside, while these are stored.
	Open string `json:"open,omitempty"`
	// Deadline is set while the cluster would roll it back after a failure, or if it is unfinished at that time.
	Deadline time.Time `json:"deadline,omitzero"`
	// Progress is set while it is an unfinished rollback with data.
	Progress string `json:"progress,omitempty"`
	// ExportPending is set for a rollback with data until an export has its specs. ExportError is why the last
	// attempt failed, unless another has been requested.
	ExportPending bool   `json:"export_pending,omitempty"`
	ExportError   string `json:"export_error,omitempty"`
	// DataAdvice is set for the latest deployment; see FailureAdvice.
	DataAdvice string `json:"data_advice,omitempty"`
}

// RollbackType returns how the deployment has returned to deployment To.
func (d DeploymentInfo) RollbackType() fsm.RollbackType { return d.record().RollbackType() }

// EndedEarly reports whether it is a rollback with data that will not restore all its volumes. Reason says why.
func (d DeploymentInfo) EndedEarly() bool { return d.record().EndedEarly() }

// InProgress reports whether it is an unfinished rollback with data.
func (d DeploymentInfo) InProgress() bool { return d.Progress != "" }

// HasWayBack includes the current deployment, to which a rollback of the next one would return.
func (d DeploymentInfo) HasWayBack() bool {
	if d.WayBack == nil {
		return false
	}
	return d.WayBack.Data || (d.WayBack.Code && d.Outcome == fsm.Good)
}

// record returns the fields that the methods above need, so that clients decide as the state machine does.
func (d DeploymentInfo) record() fsm.Deployment {
	request := fsm.DeploymentRequest{Command: d.Command}
	return fsm.Deployment{Request: request, To: d.To, Volumes: d.Volumes, Reason: d.Reason}
}

// Deployments returns the deployments of a project, newest first.
func Deployments(v *fsm.State, project string, now Now) []DeploymentInfo {
	list := []DeploymentInfo{}
	h := v.History(project)
	for _, d := range slices.Backward(h.Deployments) {
		info := DeploymentInfo{
			Number: d.Number, At: time.UnixMilli(d.At).UTC(), By: d.By, Command: d.Request.Command,
			Why: oneLine(d.Request.Why), Commit: oneLine(d.Request.Commit), Reason: oneLine(d.Reason), To: d.To,
			Revisions: map[string]uint64{}, Dropped: d.Dropped, Outcome: d.Result(), Migrated: d.Migrated,
			Volumes: d.Volumes, Checkpoint: DescribeCheckpoint(v, project, d.Request.Checkpoint, now.Cluster),
			ImagesFrom: oneLine(d.Request.ImagesFrom), ImagesCommit: oneLine(d.Request.ImagesCommit),
			Notes: d.Request.Notes, Subject: oneLine(d.Request.Subject),
			CheckpointLacks: checkpointLacks(v, h, d), WayBack: describeWayBack(v, h, d, now),
			Changes: deploymentChanges(v, project, d), RolledBackBy: rolledBackBy(v, h, d),
		}
		if d.IsRemoval() { // the rollouts that went on meanwhile are not its own
			info.Outcome, info.Migrated = fsm.Good, false
		}
		if d.Request.Command == fsm.CommandEnv {
			info.RolledBackBy = 0 // variables outlast a rollback
		}

		info.NewImage = (d.NewImage || d.OtherImage) && !d.IsRemoval()
		info.NoCheckpoint = d.Request.NoCheckpoint || (info.Migrated && info.Checkpoint == nil)

		for _, s := range d.Services {
			if s.Changed {
				info.Revisions[s.Name] = s.Rollout
			}
		}

		if d.RestoresData() && isUndoKept(v, h, d, now) {
			info.Undo = v.DataRollbackCommand(project, d.Undo, d.Volumes)
		}

		if d.RestoresData() {
			info.describeExport(v, h)
		}

		saved, _ := h.Checkpoint(d.Request.Checkpoint)
		if saved.BeforeRestore && v.CheckpointStatus(h, saved.ID, now.Cluster) == fsm.CheckpointStored {
			info.Open = readingCommand(v, project, saved)
		}
		if len(list) == 0 {
			info.Progress, info.DataAdvice = RollbackProgress(v, project), FailureAdvice(v, project, now)
		}
		if len(list) == 0 && d.AwaitsDeadline() {
			info.Deadline = now.Wall.Add(time.Duration(d.Deadline-now.Cluster) * time.Millisecond).UTC()
		}

		list = append(list, info)
	}

	return list
}

// isUndoKept reports whether the code and the data that a rollback has left are still there. It ignores
// obstacles that pass, such as the restore that has just ended.
func isUndoKept(v *fsm.State, h fsm.ProjectHistory, rollback fsm.Deployment, now Now) bool {
	left, err := h.Deployment(rollback.Undo)
	if rollback.Outcome == fsm.Rolling || err != nil {
		return err == nil
	}
	_, err = v.DataRollbackSteps(h.Project, left)
	return err == nil && v.CheckpointStatus(h, left.NextCheckpoint, now.Cluster).Usable()
}

// oneLine makes a client's text safe to print in a table.
func oneLine(text string) string { return strings.Join(strings.Fields(fsm.PlainText(text)), " ") }

// RollbackProgress says what a project's unfinished rollback with data waits for, or returns "".
func RollbackProgress(v *fsm.State, project string) string {
	h := v.History(project)
	withFailure := func(text, failure string) string {
		if failure == "" {
			return text
		}
		return text + "; the last attempt failed: " + failure
	}

	switch r := h.Rollback; r.Phase {
	case fsm.RollbackStopping:
		if fetch := imageFetchProgress(v, h); fetch != "" {
			return fetch
		}
		var names []string
		for _, sv := range slices.DeleteFunc(v.ProjectServices(project), v.ServiceAtRest) {
			names = append(names, sv.Name)
		}
		return strings.TrimSpace("stopping " + strings.Join(names, ", "))
	case fsm.RollbackSaving:
		c, _ := h.Checkpoint(r.Index)
		return withFailure("saving the present data as checkpoint "+fsm.CheckpointName(c.ID), c.Failure.Reason)
	case fsm.RollbackRestoring:
		var failure string
		for _, key := range r.Pending {
			if last, _ := v.LastRestore(key); last.ID > r.Index && last.Reason != "" {
				failure = last.Reason
			}
		}
		return withFailure("restoring checkpoint "+fsm.CheckpointName(r.Source), failure)
	case fsm.RollbackStarting:
		return "starting the services"
	}

	return ""
}

// deploymentChanges describes each revision that a deployment has made, while it and its predecessor are kept.
func deploymentChanges(v *fsm.State, project string, d fsm.Deployment) (changes []string) {
	for _, entry := range d.Services {
		sv, _ := v.Service(entry.Name)
		wasRemoved := entry.Revision == 0 || sv.Spec.Project != project
		if !entry.Changed || wasRemoved {
			continue
		}

		i := slices.IndexFunc(sv.Revisions, func(r fsm.Revision) bool { return r.Number == entry.Rollout })
		change := ""
		if entry.Rollout == 1 {
			change = "added"
			if i == 0 { // after a 'down', this is the only record of the version
				_, version := splitImage(sv.Revisions[0].Spec.Image)
				change = "added (tag " + version + ")"
			}
		} else if i > 0 && sv.Revisions[i-1].Number == entry.Rollout-1 {
			change = revisionChange(sv.Revisions[i-1], sv.Revisions[i])
		}

		if change == "" {
			continue
		}

		if entry.Revision != entry.Rollout {
			change += " (undone after a failure)"
		}
		changes = append(changes, oneLine(entry.Name+" "+change))
	}

	return changes
}

// revisionChange names the image if it differs, and the other keys without their values, which may be secret.
func revisionChange(from, to fsm.Revision) string {
	var keys []string
	for _, change := range Diff(from.Spec, to.Spec) {
		key := change.Key
		if end := strings.IndexAny(key, ".["); end >= 0 {
			key = key[:end]
		}
		if key == "env_set" {
			key = "variables"
		}

		if key != "image" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}

	text := imageChange(from, to)
	if len(keys) > 0 {
		text += " (changed " + strings.Join(keys, ", ") + ")"
	}
	return strings.TrimSpace(text)
}

// imageChange returns the part in which two images differ: the name, the tag, or the ID behind the same tag.
func imageChange(from, to fsm.Revision) string {
	image := fsm.Image{ID: to.ImageID, Fingerprint: to.Fingerprint, Digest: to.Digest}
	if from.Spec.Image == to.Spec.Image {
		if !from.Retagged(to.Spec, image) {
			return ""
		}
		change := retagChange(from, image)
		return "image " + change.From + " -> " + change.To
	}

	fromName, fromVersion := splitImage(from.Spec.Image)
	toName, toVersion := splitImage(to.Spec.Image)
	if fromName == toName {
		return fromVersion + " -> " + toVersion
	}

	return fromName + ":" + fromVersion + " -> " + toName + ":" + toVersion
}

// splitImage returns the repository of an image, and its tag with any digest abbreviated.
func splitImage(image string) (name, version string) {
	name, digest, pinned := strings.Cut(image, "@")
	if colon := strings.LastIndex(name, ":"); colon > strings.LastIndex(name, "/") {
		name, version = name[:colon], name[colon+1:]
	}

	if pinned {
		return name, version + "@" + shortImageID(digest)
	}
	if version == "" {
		return name, "latest"
	}

	return name, version
}
