package plan

import "orch/fsm"

// ListedCheckpoint says what a checkpoint in the list of one volume's backups is worth for the whole project.
type ListedCheckpoint struct {
	Status fsm.CheckpointStatus `json:"status"`
	// MissingVolumes and MissingDatabases are the project's data that it does not restore.
	MissingVolumes   []string `json:"missing_volumes,omitempty"`
	MissingDatabases []string `json:"missing_databases,omitempty"`
}

// ListedCheckpoints describes, by name, the checkpoints of a volume that follow a kept deployment of these projects.
func ListedCheckpoints(v *fsm.State, projects []fsm.Project, key string, now int64) map[string]ListedCheckpoint {
	listed := map[string]ListedCheckpoint{}
	for _, project := range projects {
		h := v.History(project.Name)
		for _, d := range h.Deployments { // the last one before a checkpoint counts
			c, _ := h.Checkpoint(d.NextCheckpoint)
			if _, has := c.Volume(key); !has || d.IsRemoval() {
				continue
			}
			coverage := v.CheckpointCoverage(h.Project, d, c.ID)
			listed[fsm.CheckpointName(c.ID)] = ListedCheckpoint{Status: v.CheckpointStatus(h, c.ID, now),
				MissingVolumes: coverage.Missing, MissingDatabases: coverage.Databases}
		}
	}
	return listed
}
