package storage

import (
	"context"
	"fmt"
	"io"
	"sync"

	"orch/fsm"
)

// cloneStandby copies this node's last good copy of a volume into dir, which must be missing or
// empty. The files are on the disk when it returns.
func (nv *Volumes) cloneStandby(ctx context.Context, key, dir string) (fsm.StandbyCopy, error) {
	source, c, release, err := nv.holdStandby(key)
	if err != nil {
		return c, err
	}
	defer release()
	err = nv.unpack(ctx, dir, func(ctx context.Context, w io.Writer) error {
		_, err := nv.copier.Export(ctx, w, source)
		return err
	})
	if err != nil {
		return c, fmt.Errorf("read the standby copy of %s: %w", key, err)
	}
	return c, nil
}

// unpack fills dir from the tar archive that export writes.
func (nv *Volumes) unpack(ctx context.Context, dir string, export func(context.Context, io.Writer) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r, w := io.Pipe()
	var exporter sync.WaitGroup
	exporter.Go(func() {
		err := export(ctx, w)
		if err != nil {
			cancel(err)
		}
		w.CloseWithError(err)
	})
	_, err := nv.copier.Import(ctx, r, dir, nv.Store.Reserve())
	if err == nil { // the export may fail after the archive's end marker
		_, err = io.Copy(io.Discard, r)
	}
	if err != nil {
		cancel(err)
	}
	r.Close()
	exporter.Wait()
	return context.Cause(ctx) // the first error of either side
}
