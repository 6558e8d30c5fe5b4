package runner

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"orch/fsm"
)

// imageDataInterval is the time between two looks at the VOLUMEs that no volume stores.
const imageDataInterval = 10 * time.Second

// imageDataReader is an Engine whose images can have VOLUMEs.
type imageDataReader interface {
	ImageData(ctx context.Context, id string) (path string, err error)
}

type imageDataReporter struct {
	next time.Time   // used by passes only
	busy atomic.Bool // the containers are being looked at
}

// reportImageData tells the leader which rows have written to a VOLUME of their image, so that planned changes leave
// them on this node.
func (r *Runner) reportImageData(ctx context.Context, snap passSnapshot) {
	reader, hasImages := r.engine.(imageDataReader)
	isDue := !snap.now.Before(r.imageData.next) && !r.imageData.busy.Load()
	if !hasImages || !isDue || r.cfg.VolumeDir == "" || snap.view.AtLevel() < fsm.SafeDefaultsLevel {
		return
	}
	r.imageData.next = snap.now.Add(imageDataInterval)

	r.imageData.busy.Store(true)
	r.ops.Go(func() {
		defer r.imageData.busy.Store(false)
		for k, row := range snap.rows {
			if err := r.reportImageDataOf(ctx, reader, snap, k); err != nil { // the next look tries again
				r.log.Debug("failed to report the data in a VOLUME", "service", row.Service, "number", row.Number,
					"reason", err)
			}
		}
	})
}

// staysWithImageData reports whether a service's container is tied to its node by what it writes to a VOLUME. Replicas
// are not: each has other files there, so the service cannot rely on them, and they would hold up every drain.
func staysWithImageData(v *fsm.State, sv fsm.Service) bool {
	return v.MaxReplicas(sv, sv.Newest()) == 1 && !sv.Spec.RunOnce && !v.IsPreview(sv.Spec.Project)
}

func (r *Runner) reportImageDataOf(ctx context.Context, reader imageDataReader, snap passSnapshot,
	k rowKey) (err error) {
	ctx, cancel := context.WithTimeout(ctx, imageDataInterval)
	defer cancel()

	var path string
	if sv, _ := snap.view.Service(k.service); staysWithImageData(snap.view, sv) {
		i := slices.IndexFunc(snap.present[k], isAlive)
		if i < 0 || !r.hasHadImageVolume(snap.present[k][i]) {
			return nil
		}
		if path, err = reader.ImageData(ctx, snap.present[k][i].ID); err != nil {
			return err
		}
	}

	row := snap.rows[k]
	if path == row.ImageData {
		return nil
	}

	_, err = r.proposer.Propose(ctx, fsm.ReportImageData{Node: r.cfg.Node, Service: row.Service, Number: row.Number,
		Created: row.Created, Path: path})
	return err
}

// hasHadImageVolume reports whether any image of a container's row has had a VOLUME that no volume stores.
func (r *Runner) hasHadImageVolume(c Container) bool {
	_, err := os.Stat(filepath.Join(r.cfg.VolumeDir, ImageVolumeDir(c.Labels)))
	return err == nil
}
