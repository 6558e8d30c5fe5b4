package runner

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"orch/agent/runner/engine"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Each entry of Spec.Certificates is a directory among a container's files. As in a Kubernetes Secret, one rename
// changes both files:
//
//	certificate-0/fullchain.pem -> ..data/fullchain.pem
//	certificate-0/privkey.pem   -> ..data/privkey.pem
//	certificate-0/..data        -> ..ID-RANDOM
//	certificate-0/..ID-RANDOM/     has the files
//	certificate-0.loaded           has the ID that the container started with or was signaled for
//
// Nothing is synced, because every start writes the files again.

const (
	chainFile            = "fullchain.pem"
	keyFile              = "privkey.pem"
	currentLink          = "..data"
	certificateDirPrefix = "certificate-"
)

// CertificateEngine is an engine whose containers can have certificates.
type CertificateEngine interface {
	// AssignFiles gives the OwnedFiles of a spec to the user of its container.
	AssignFiles(ctx context.Context, s Spec) error
	// Signal sends a signal to the main process of a running container.
	Signal(ctx context.Context, id, signal string) error
}

// certificateDir is the source of a certificate's mount.
type certificateDir string

// certificateDirOf returns the directory of an entry, given the name with which its container was created.
func (r *Runner) certificateDirOf(container string, entry int) certificateDir {
	return certificateDir(filepath.Join(r.cfg.FilesDir, container, certificateDirPrefix+strconv.Itoa(entry)))
}

func isCertificateDir(source string) bool {
	return strings.HasPrefix(filepath.Base(source), certificateDirPrefix)
}

// certificateID differs whenever the files do. The chain is enough, because it has the public key.
func certificateID(c fsm.Certificate) string {
	return fmt.Sprintf("%.8x", sha256.Sum256(c.Pair.Chain))
}

func (d certificateDir) path(name string) string { return filepath.Join(string(d), name) }

// installedID returns the ID of the present files, or "".
func (d certificateDir) installedID() string {
	version, _ := os.Readlink(d.path(currentLink))
	id, _, _ := strings.Cut(strings.TrimPrefix(version, ".."), "-")
	return id
}

func (d certificateDir) loadedID() string {
	id, _ := os.ReadFile(string(d) + ".loaded") // without it, one reload too many does no harm
	return string(id)
}

func (d certificateDir) markLoaded() error {
	return os.WriteFile(string(d)+".loaded", []byte(d.installedID()), 0o600)
}

// install replaces both files at once. assign sets the owner of the new files before they can be seen. The parent
// of the directory must exist; its mode keeps the host's users out.
func (d certificateDir) install(id string, chain, key []byte, assign func([]OwnedFile) error) (err error) {
	if err := os.Mkdir(string(d), 0o755); err != nil && !errors.Is(err, os.ErrExist) {
		return err
	}

	version, err := os.MkdirTemp(string(d), ".."+id+"-")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.RemoveAll(version))
		}
	}()

	var owned []OwnedFile
	for name, content := range map[string][]byte{chainFile: chain, keyFile: key} {
		path := filepath.Join(version, name)
		if err := os.WriteFile(path, content, 0o400); err != nil {
			return err
		}
		if err := os.Symlink(currentLink+"/"+name, d.path(name)); err != nil && !errors.Is(err, os.ErrExist) {
			return err
		}
		owned = append(owned, OwnedFile{Path: path, Mode: 0o400, UnlessRoot: os.Geteuid() == 0})
	}

	if err := assign(owned); err != nil {
		return err
	}
	if err := errors.Join(os.Chmod(string(d), 0o755), os.Chmod(version, 0o755)); err != nil { // whatever the umask is
		return err
	}

	next := version + ".link"
	if err := os.Symlink(filepath.Base(version), next); err != nil {
		return err
	}
	return os.Rename(next, d.path(currentLink))
}

// removeOldVersions removes the files that install has replaced or abandoned.
func (d certificateDir) removeOldVersions() error {
	current, err := os.Readlink(d.path(currentLink))
	if err != nil {
		return err
	}

	entries, err := os.ReadDir(string(d))
	for _, e := range entries {
		if name := e.Name(); strings.HasPrefix(name, "..") && name != currentLink && name != current {
			err = errors.Join(err, os.RemoveAll(d.path(name)))
		}
	}
	return err
}

// mountCertificates writes the certificates of a container that is about to be created, and adds their mounts to its
// spec, whose image must be resolved.
func (r *Runner) mountCertificates(ctx context.Context, spec *Spec, s appspec.Spec) error {
	for i, mount := range s.Certificates {
		dir := r.certificateDirOf(spec.Name, i)
		if err := os.MkdirAll(filepath.Dir(string(dir)), 0o700); err != nil {
			return fmt.Errorf("create directory for files: %w", err)
		}
		if err := r.installForStart(ctx, dir, *spec, s, mount.Host); err != nil {
			return err
		}
		spec.Mounts = append(spec.Mounts, Mount{Source: string(dir), Target: mount.Target, ReadOnly: true})
	}
	return nil
}

// refreshCertificates updates the files of a container that is about to start again. If that fails, the container
// starts with the files that it has, and renewCertificates tries again.
func (r *Runner) refreshCertificates(ctx context.Context, row fsm.Container, revision fsm.Revision, c Container) {
	if len(revision.Spec.Certificates) == 0 {
		return
	}

	spec, err := r.ownerSpec(ctx, row, revision)
	if err == nil {
		for i, mount := range revision.Spec.Certificates {
			dir := r.certificateDirOf(r.createdName(c), i)
			err = errors.Join(err, r.installForStart(ctx, dir, spec, revision.Spec, mount.Host))
		}
	}
	if err != nil {
		r.log.Warn("starting container with its previous certificate", "service", row.Service, "number", row.Number,
			"reason", err)
	}
}

// ownerSpec returns enough of a row's spec to find the user of its container.
func (r *Runner) ownerSpec(ctx context.Context, row fsm.Container, revision fsm.Revision) (Spec, error) {
	spec := Spec{Image: row.Image, ImageID: row.ImageID, User: revision.Spec.User}
	err := r.resolveImage(ctx, &spec, revision)
	return spec, err
}

// installForStart writes the files of a container that does not run, and so will load them.
func (r *Runner) installForStart(ctx context.Context, dir certificateDir, spec Spec, s appspec.Spec,
	host string) error {
	unlock, err := r.certificates.dirLocks.Lock(ctx, string(dir))
	if err != nil {
		return err
	}
	defer unlock()

	c, found := r.certificateFor(s, host)
	if !found {
		return engine.SpecError{
			Advice: fmt.Sprintf("there is no certificate for %s that it can get: see 'orchctl status'", host),
			Err:    os.ErrNotExist,
		}
	}

	if err := r.installCertificate(ctx, dir, spec, c); err != nil {
		return fmt.Errorf("write the certificate for %s: %w", host, err)
	}
	return errors.Join(dir.markLoaded(), dir.removeOldVersions())
}

// certificateFor returns the certificate that the containers of a spec get now.
func (r *Runner) certificateFor(s appspec.Spec, host string) (fsm.Certificate, bool) {
	v := r.views.View()
	sv, exists := v.Service(s.Name) // s may be from before a project adopted the service
	if !exists {
		return fsm.Certificate{}, false
	}
	return v.MountedCertificate(sv.Spec.Project, appspec.NormalHost(host), time.Now().UnixMilli())
}

func (r *Runner) installCertificate(ctx context.Context, dir certificateDir, spec Spec, c fsm.Certificate) error {
	if r.cfg.CertificateEngine == nil {
		return engine.SpecError{
			Advice: "certificates: not supported by the process engine; remove them, or use the Docker Engine",
			Err:    errors.ErrUnsupported,
		}
	}

	chain, key, err := r.cfg.CertificatePEM(c)
	if err != nil {
		return err
	}

	return dir.install(certificateID(c), chain, key, func(files []OwnedFile) error {
		spec.OwnedFiles = files
		return r.cfg.CertificateEngine.AssignFiles(ctx, spec)
	})
}
