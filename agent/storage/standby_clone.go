package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"orch/agent/api"
	"orch/fsm"
)

// cloneStandby copies this node's last good copy of a volume into dir, which must be missing or
// empty. The files are on the disk when it returns.
func (nv *Volumes) cloneStandby(ctx context.Context, key, dir string) (fsm.StandbyCopy, error) {
	held, err := nv.holdStandby(key)
	if err != nil {
		return held.copy, err
	}
	defer held.Release()
	err = nv.unpack(ctx, dir, func(ctx context.Context, w io.Writer) error {
		return nv.exportChecked(ctx, held, forVerification, nil, w)
	})
	if err != nil {
		return held.copy, fmt.Errorf("read the standby copy of %s: %w", key, err)
	}
	return held.copy, nil
}

// unpack fills dir from the tar archive that export writes. After api.ErrDamagedCopy, dir is filled too.
func (nv *Volumes) unpack(ctx context.Context, dir string, export func(context.Context, io.Writer) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	r, w := io.Pipe()
	var damage error
	var exporter sync.WaitGroup
	exporter.Go(func() {
		err := export(ctx, w)
		if errors.Is(err, api.ErrDamagedCopy) {
			damage, err = err, nil
		}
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

	return cmp.Or(context.Cause(ctx), damage) // the cause is the first error of either side
}
