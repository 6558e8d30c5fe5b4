package plan

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/fsm"
)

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
