package takeover

import (
	"context"
	"io"

	"orch/agent/storage/volumecopy"
)

func export(ctx context.Context, w io.Writer, dir string) error {
	_, err := volumecopy.Copier{}.Export(ctx, w, dir)
	return err
}
