package api

import (
	"context"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"orch/agent/api/plan"
	"orch/fsm"
)

// Limits of measuring volumes, which reads all their inodes.
const (
	measureTimeout = 3 * time.Second
	measureSlack   = time.Second // for a node's response, after measureTimeout
	maxMeasuring   = 8           // directories at once on a node
)

func (s *Server) listVolumes(w http.ResponseWriter, r *http.Request) {
	v := s.view()
	if err := requireVolumeLevel(v); err != nil {
		writeError(w, err)
		return
	}
	list := plan.VolumeList(v)
	if len(v.BackupKeys()) > 0 {
		addProtection(v, list, max(v.Stamp, s.backend.Status.Report().Now))
	}
	if r.URL.Query().Get("sizes") == "1" {
		s.addSizes(r.Context(), v, list)
	}
	writeJSON(w, http.StatusOK, list)
}

// addSizes queries all nodes of the list at once. What is not measured in time stays unknown.
func (s *Server) addSizes(ctx context.Context, v *fsm.State, list []VolumeInfo) {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout+measureSlack)
	defer cancel()

	byNode := map[string][]*VolumeInfo{}
	for i := range list {
		if node := plan.LiveNodeAt(v, list[i].Node); node != "" && list[i].Status != VolumeMissing {
			byNode[node] = append(byNode[node], &list[i])
		}
	}

	var wg sync.WaitGroup
	for node, lines := range byNode {
		wg.Go(func() {
			var keys []string
			for _, line := range lines {
				keys = append(keys, line.Name)
			}

			sizes, err := s.diskOf(node).measure(ctx, keys)
			if err != nil {
				s.log.Debug("failed to measure volumes", "node", node, "reason", err)
			}

			for _, line := range lines {
				if size, known := sizes[line.Name]; known {
					line.Size = &size
				}
			}
		})
	}
	wg.Wait()
}

func (d localDisk) measure(ctx context.Context, keys []string) (map[string]int64, error) {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()

	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(maxMeasuring)

	sizes := map[string]int64{}
	for _, key := range keys {
		if plan.CheckVolumeName(key) != nil {
			continue
		}

		g.Go(func() error {
			if size, _, err := d.Usage(ctx, d.Store.Path(key)); err == nil {
				mu.Lock()
				defer mu.Unlock()
				sizes[key] = size
			}
			return nil
		})
	}

	return sizes, g.Wait()
}

// addProtection fills in the status of the volumes that have a backup, at cluster time now.
func addProtection(v *fsm.State, list []VolumeInfo, now int64) {
	for i := range list {
		if !list[i].Recorded {
			continue
		}

		key := v.BackupKey(list[i].Name)
		for _, stage := range v.BackupStages(key, now) {
			info := &BackupStageInfo{Overdue: stage.Overdue, Failure: stage.Failure.Reason}
			if stage.Last != 0 {
				info.AgeSeconds = new(max(0, now-stage.Last) / 1000)
			}

			switch p := &list[i].Protection; stage.Name {
			case fsm.StageCopy:
				r, _ := v.BackupRecord(key)
				p.Copy, info.Node = info, r.Standby.Node
			case fsm.StageBackup:
				p.Backup = info
			case fsm.StageVerification:
				p.Verification = info
			}
		}
	}
}
