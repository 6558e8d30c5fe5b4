package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
)

// FailureAdvice says that the data were not rolled back, and how to do that. It is "" unless a deployment has
// failed since the last successful one, and the data may have changed since.
func FailureAdvice(v *fsm.State, project string, now Now) string {
	h := v.History(project)
	base := h.LastSuccessful()
	failed := slices.ContainsFunc(h.Deployments, func(d fsm.Deployment) bool {
		return d.Number > base.Number && d.Result() == fsm.Failed
	})
	if !failed || base.Number == 0 || h.Rollback.InProgress() || v.IsPreview(project) {
		return ""
	}
	change := dataChangeSince(v, h, base)
	if change == "" {
		return ""
	}
	return change + ", and the data were not rolled back; " + dataRemedy(v, h, base, now) +
		lastAttemptAdvice(v, h, base, now)
}

// lastAttemptAdvice offers to undo only the last of several attempts since base, the last successful deployment.
// The project may have run well between the attempts, and a rollback to base would undo what it wrote then.
// It returns "" if the last attempt has no usable checkpoint of its own.
func lastAttemptAdvice(v *fsm.State, h fsm.ProjectHistory, base fsm.Deployment, now Now) string {
	attempt := h.Current()
	if attempt.HasUndo() {
		return "" // it is itself a rollback with data
	}

	previous, err := h.Deployment(deploymentBefore(h, attempt.Request.Checkpoint))
	if err != nil {
		return "" // the attempt took no checkpoint, or the deployment before it has left the history
	}
	if previous.NextCheckpoint == base.NextCheckpoint {
		return "" // a rollback to base restores the same data
	}

	wayBack := v.WayBack(h.Project, previous, now.Cluster)
	if wayBack.DataErr != nil {
		return ""
	}

	age := checkpointAge(v, h.Project, previous.NextCheckpoint, now)
	offer := fmt.Sprintf("--to %d instead undoes only the last attempt, from %s ago", previous.Number, age)
	return "; " + besideGaps(wayBack, offer)
}

// deploymentsSince returns the deployments after base that the present data have gone through. It leaves out those
// that a rollback of all data has undone.
func deploymentsSince(v *fsm.State, h fsm.ProjectHistory, base fsm.Deployment) (list []fsm.Deployment) {
	origin := h.Latest().Number
	for _, d := range slices.Backward(h.Deployments) {
		if d.Number <= base.Number || d.Number > origin || d.IsRemoval() {
			continue
		}
		list = append(list, d)
		if d.RestoresData() && v.CoverageOf(h.Project, d, d.Volumes).IsWhole() {
			origin = d.To
		}
	}
	slices.Reverse(list)
	return list
}

// dataChangeSince says what may have changed the format of the data since a deployment, or returns "".
func dataChangeSince(v *fsm.State, h fsm.ProjectHistory, base fsm.Deployment) (change string) {
	since := deploymentsSince(v, h, base)
	for _, d := range since {
		switch {
		case d.Migrated:
			return fmt.Sprintf("deployment %d ran a migration", d.Number)
		case d.NewImage && change == "":
			change = fmt.Sprintf("deployment %d started a new image on a volume", d.Number)
		}
	}

	restored := slices.ContainsFunc(since, fsm.Deployment.RestoresData)
	if base.NextMigration != 0 && !restored { // its deployment has left the history
		return "a later deployment ran a migration"
	}

	// Most images change no data, so they count only where there is a checkpoint to offer.
	i := slices.IndexFunc(since, func(d fsm.Deployment) bool { return d.OtherImage })
	if change == "" && i >= 0 && base.NextCheckpoint != 0 {
		return fmt.Sprintf("deployment %d started a new image that may have migrated", since[i].Number)
	}

	return change
}

// migrationsSince names the services that have migrated since a deployment, and when. Many do at every release, so
// a user needs that to judge the warning. It returns "" if there is no such record.
func migrationsSince(v *fsm.State, h fsm.ProjectHistory, base fsm.Deployment, now Now) string {
	migrated := slices.DeleteFunc(deploymentsSince(v, h, base), func(d fsm.Deployment) bool { return !d.Migrated })
	if len(migrated) == 0 || len(migrated[0].MigratedBy) == 0 {
		return ""
	}
	first := migrated[0]
	text := fmt.Sprintf("deployment %d ran a migration in %s %s ago",
		first.Number, strings.Join(first.MigratedBy, ", "), FormatAge(now.since(first.MigratedAt)))
	if len(migrated) > 1 {
		text += fmt.Sprintf(" (and %d more since)", len(migrated)-1)
	}
	return text
}

// dataRemedy says how to get the data of a deployment back.
func dataRemedy(v *fsm.State, h fsm.ProjectHistory, to fsm.Deployment, now Now) string {
	databases, volumes := databaseAdvice(v, h, to, now), volumeRemedy(v, h, to, now)
	hasVolumes := func(sv fsm.Service) bool { return len(sv.Spec.Volumes) > 0 }
	switch {
	case databases == "":
		return volumes
	case to.NextCheckpoint == 0 && !slices.ContainsFunc(v.ProjectServices(h.Project), hasVolumes):
		return databases
	}
	return databases + "; for the volumes, " + volumes
}

func volumeRemedy(v *fsm.State, h fsm.ProjectHistory, to fsm.Deployment, now Now) string {
	const otherwise = ": reverse the change with 'orchctl run --revision N SERVICE -- COMMAND', or restore a backup"
	w := v.WayBack(h.Project, to, now.Cluster)
	w.Data.Databases = nil // dataRemedy has named them
	switch {
	case !to.HasFittingCheckpoint():
		return "there is no checkpoint from before" + otherwise
	case w.DataErr != nil:
		refusal := "no rollback can restore them, because " + fsm.RollbackObstacle(w.DataErr) + otherwise
		return strings.TrimSuffix(refusal+"; "+readingAdvice(v, h, to.Number, now), "; ")
	case len(w.Data.Missing) > 0:
		return "the checkpoint from before is partial" + otherwise + "; " + dataOffer(v, h.Project, to, w, now)
	}
	return dataOffer(v, h.Project, to, w, now)
}

// dataOffer names the command of an open way back with data.
func dataOffer(v *fsm.State, project string, to fsm.Deployment, w fsm.WayBack, now Now) string {
	return besideGaps(w, fmt.Sprintf("'%s' returns to the checkpoint from %s ago",
		v.DataRollbackCommand(project, to.Number, w.Data.Volumes), checkpointAge(v, project, to.NextCheckpoint, now)))
}

// besideGaps puts what an offer does not restore first, where a shortened notification cannot lose it.
func besideGaps(w fsm.WayBack, offer string) string {
	if gaps := dataGaps(w); gaps != "" {
		offer = gaps + ", " + offer
	}
	if w.AfterNewImage {
		offer = "although " + lateCheckpoint + ", " + offer
	}
	return offer
}

func checkpointAge(v *fsm.State, project string, id uint64, now Now) string {
	return FormatAge(time.Duration(DescribeCheckpoint(v, project, id, now.Cluster).Age))
}

// readingAdvice says how to read the data of a deployment that no rollback can return to. It returns "" if they are
// gone, or if a rollback can.
func readingAdvice(v *fsm.State, h fsm.ProjectHistory, number uint64, now Now) string {
	if number == 0 || number > h.Latest().Number || h.Rollback.InProgress() {
		return ""
	}

	to, err := h.Deployment(number)
	hasLeftHistory := err != nil
	if !hasLeftHistory && v.WayBack(h.Project, to, now.Cluster).DataErr == nil {
		return ""
	}

	var parts []string
	for _, c := range slices.Backward(h.Checkpoints) {
		mayHaveData := c.ID == to.NextCheckpoint || (hasLeftHistory && c.BeforeRestore)
		if !mayHaveData || v.CheckpointStatus(h, c.ID, now.Cluster) != fsm.CheckpointStored {
			continue
		}

		info := DescribeCheckpoint(v, h.Project, c.ID, now.Cluster)
		origin := "from"
		if c.BeforeRestore {
			origin = "that a rollback set aside"
		}
		parts = append(parts, fmt.Sprintf("checkpoint %s has the data of %s %s %s ago, and '%s' gives you a copy to read",
			info.Name, strings.Join(info.Volumes, ", "), origin, FormatAge(time.Duration(info.Age)),
			readingCommand(v, h.Project, c)))

		if c.ID != to.NextCheckpoint {
			continue
		}

		// Other obstacles may pass, and 'down' would end the way back for good.
		if _, err := v.DataRollbackSteps(h.Project, to); err != nil {
			parts = append(parts, fmt.Sprintf("if the obstacle cannot be removed and the earlier code needs the data, "+
				"run 'orchctl backup now', 'orchctl down -p %[1]s', and "+
				"'orchctl volume restore VOLUME -p %[1]s --from %[2]s' for each volume, then apply the earlier file; "+
				"that is a last resort, because no rollback can undo a 'down'", h.Project, info.Name))
		}
	}

	return strings.Join(parts, "; ")
}

// withAdvice adds advice to an error, if there is any.
func withAdvice(err error, advice string) error {
	if advice == "" {
		return err
	}
	return fmt.Errorf("%w; %s", err, advice)
}

// clockMargin is taken off the time in a restore command. It covers the delay with which a follower learns
// cluster time, and a small difference between the clocks of this node and the database.
const clockMargin = time.Second

// Now is one moment on both clocks, which can be any distance apart.
type Now struct {
	Cluster int64 // ms
	Wall    time.Time
}

// timeBefore returns the wall-clock time just before a timestamp, in whole seconds.
func (n Now) timeBefore(stamp int64) string {
	return n.Wall.Add(-n.since(stamp) - clockMargin).UTC().Format(time.RFC3339)
}

func (n Now) since(stamp int64) time.Duration {
	return time.Duration(n.Cluster-stamp) * time.Millisecond
}

// databaseAdvice says how to return a project's attached databases to a deployment. It is "" if there are none.
func databaseAdvice(v *fsm.State, h fsm.ProjectHistory, to fsm.Deployment, now Now) string {
	var parts []string
	unchecked := attachedByScopedUsers(v, h.Project)
	for _, a := range fsm.AttachedDatabases(v.ProjectServices(h.Project)...) {
		remedy := fmt.Sprintf(", and keeps its data: no migration has run since deployment %d", to.Number)
		if to.NextMigration != 0 {
			command := fsm.DatabaseRestoreCommand(a, now.timeBefore(to.NextMigration))
			remedy = fmt.Sprintf(": '%s' returns it to before the migration, %s ago, and sets later writes aside",
				command, FormatAge(now.since(to.NextMigration)))
			if unchecked[a.Database] {
				remedy = " (a scoped user attached it, so check that it is this project's)" + remedy
			}
		}
		parts = append(parts, "database "+a.Database+" is not part of any checkpoint"+remedy)
	}

	// The cluster does not learn of a restore, and the project may have run well after one.
	var later []string
	for _, d := range h.Deployments {
		if to.NextMigration != 0 && d.NextMigration > to.NextMigration {
			later = append(later, now.timeBefore(d.NextMigration))
		}
	}
	if len(parts) > 0 && len(later) > 0 {
		parts = append(parts, "if you have restored it since, use the time of a later migration instead: "+
			strings.Join(slices.Compact(later), ", "))
	}

	return strings.Join(parts, "; ")
}

// attachedByScopedUsers returns the databases that scoped users have named. The cluster cannot know whose they are.
func attachedByScopedUsers(v *fsm.State, project string) map[string]bool {
	databases := map[string]bool{}
	for _, sv := range v.ProjectServices(project) {
		for _, variable := range sv.Spec.EnvSet {
			if user, _ := v.Trust.User(variable.By); user.Projects != "" {
				databases[variable.Attachment.Database] = true
			}
		}
	}
	return databases
}

// withDatabaseAdvice adds to the refusal of a rollback with data what to do about the attached databases.
func withDatabaseAdvice(err error, v *fsm.State, h fsm.ProjectHistory, to fsm.Deployment, now Now) error {
	advice := databaseAdvice(v, h, to, now)
	if advice == "" {
		return err
	}
	w := v.WayBack(h.Project, to, now.Cluster)
	if w.DataErr == nil { // the refusal offers the volumes, which alone would repair nothing
		return fmt.Errorf("%s; %w", advice, err)
	}
	if w.CodeErr == nil {
		advice += fmt.Sprintf("; then 'orchctl rollback -p %s --to %d' returns the code", h.Project, to.Number)
	}
	return fmt.Errorf("%w; %s", err, advice)
}
