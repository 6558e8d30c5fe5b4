package runner

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"orch/agent/lib/disk"
	"orch/agent/runner/bundles"
	"orch/fsm"
	"orch/fsm/appspec"
)

// copyBundles gives a container that is about to start a copy of each bundle, or a link to a shared copy, beside its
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
		permissions, err := r.copyBundle(ctx, path, revision, b)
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

func (r *Runner) copyBundle(ctx context.Context, path string, revision fsm.Revision,
	b appspec.Bundle) (bundles.Permissions, error) {
	extract := func() (bundles.Permissions, error) {
		return r.cfg.ExtractBundle(ctx, b.Digest, path, revision.CopyTime(b.Target))
	}

	// Below that level the node may return to an orchd that would delete the shared copies.
	mayShare := r.views.View().AtLevel() >= fsm.SafeDefaultsLevel && r.cfg.BootID != ""
	if b.Writable || !mayShare {
		return extract()
	}
	return r.sharedCopies.linkOrExtract(sharedCopyName(r.cfg.BootID, revision, b), path, extract)
}

// sharedCopyName is equal for the mounts of one service whose copies would be equal, during one boot. The engine
// creates mount points in a copy, for the spec's mounts and for the image's volumes.
func sharedCopyName(bootID string, revision fsm.Revision, b appspec.Bundle) string {
	spec := revision.Spec
	identity := []any{
		bootID, spec.Project, spec.Name, b.Digest, b.Target, revision.CopyTime(b.Target).Unix(),
		spec.Image, revision.ImageID,
	}
	if inner := mountTargetsBelow(spec, b.Target); len(inner) > 0 {
		identity = append(identity, revision.Build, inner)
	}

	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendln(nil, identity...)))
}

func mountTargetsBelow(spec appspec.Spec, dir string) []string {
	targets := slices.Clone(spec.Tmpfs)
	for _, v := range spec.Volumes {
		targets = append(targets, v.Target)
	}
	for _, f := range spec.Files {
		targets = append(targets, f.Target)
	}
	for _, m := range spec.Mounts {
		targets = append(targets, m.Target)
	}
	for _, b := range spec.Bundles {
		targets = append(targets, b.Target)
	}
	for _, c := range spec.Certificates {
		targets = append(targets, c.Target)
	}

	isOutside := func(target string) bool { return !strings.HasPrefix(filepath.Clean(target), dir+"/") }
	return slices.DeleteFunc(targets, isOutside)
}
