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
// them on this node. Previews are left out, because they must not hold up a drain.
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
			sv, _ := snap.view.Service(k.service)
			i := slices.IndexFunc(snap.present[k], isAlive)
			if i >= 0 && !sv.Spec.RunOnce && !snap.view.IsPreview(sv.Spec.Project) {
				r.reportImageDataOf(ctx, reader, row, snap.present[k][i])
			}
		}
	})
}

// reportImageDataOf leaves any failure to the next look.
func (r *Runner) reportImageDataOf(ctx context.Context, reader imageDataReader, row fsm.Container, c Container) {
	if _, err := os.Stat(filepath.Join(r.cfg.VolumeDir, ImageVolumeDir(c.Labels))); err != nil {
		return // its images have had no such VOLUME
	}

	ctx, cancel := context.WithTimeout(ctx, imageDataInterval)
	defer cancel()

	path, err := reader.ImageData(ctx, c.ID)
	if err == nil && path != row.ImageData {
		_, err = r.proposer.Propose(ctx, fsm.ReportImageData{Node: r.cfg.Node, Service: row.Service,
			Number: row.Number, Created: row.Created, Path: path})
	}
	if err != nil {
		r.log.Debug("failed to report the data in a VOLUME", "service", row.Service, "number", row.Number, "reason", err)
	}
}
