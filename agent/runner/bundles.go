package runner

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"orch/agent/lib/disk"
	"orch/fsm"
)

// copyBundles gives a container that is about to start its own copy of each bundle, beside its
// files, and adds their mounts to its spec. An existing copy is kept, because the engine may adopt
// a running container that has it mounted. Copies are not synced, which would slow down every start, so
// one from an earlier boot is never used.
func (r *Runner) copyBundles(ctx context.Context, spec *Spec, revision fsm.Revision) error {
	dir := filepath.Join(r.cfg.FilesDir, spec.Name)
	for i, b := range revision.Spec.Bundles {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return fmt.Errorf("create directory for files: %w", err)
		}
		path := filepath.Join(dir, fmt.Sprintf("bundle-%d-%.16s-%s", i, b.Digest[len("sha256:"):], disk.BootID("/")))
		permissions, err := r.cfg.ExtractBundle(ctx, b.Digest, path, revision.CopyTime(b.Target))
		if err != nil {
			return fmt.Errorf("%s: %w", b.Target, err)
		}

		mount := Mount{Source: path, Target: b.Target, ReadOnly: !b.Writable, Copy: true}
		spec.Mounts = append(spec.Mounts, mount)
		if permissions.Private || b.Writable {
			spec.OwnedFiles = append(spec.OwnedFiles, OwnedFile{Path: path, UnlessRoot: true, KeepModes: true,
				Kept: permissions.Kept, Access: mount.Access()})
		}
	}
	return nil
}
