package restic

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
)

// probePrefix starts the name of a file that tests whether a directory is shared and writable.
const probePrefix = ".orch-probe-"

// ErrNotShared means that this machine does not see the file that another has written to a directory.
var ErrNotShared = errors.New("is not shared")

// WriteProbe creates a directory if need be, and writes a file with a new name into it, which the
// caller must remove. It refuses a directory that has other contents than a repository.
func WriteProbe(dir string) (name string, err error) {
	if err := checkPersistent(dir); err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", explainUnwritable(dir, err)
	}

	entries, err := os.ReadDir(dir)
	if err != nil {
		return "", err
	}

	if !exists(filepath.Join(dir, "config")) || !exists(filepath.Join(dir, "keys")) {
		for _, entry := range entries {
			known := []string{"data", "index", "keys", "locks", "snapshots", "lost+found"}
			if name := entry.Name(); !slices.Contains(known, name) && !strings.HasPrefix(name, probePrefix) {
				return "", fmt.Errorf("%s contains %.80q and is not a restic repository; use an empty or new directory", dir, name)
			}
		}
	}

	return writeProbe(dir)
}

func writeProbe(dir string) (string, error) {
	name := probePrefix + rand.Text()
	return name, explainUnwritable(dir, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
}

// CheckDirectory checks that this process can write to dir, and sees the file of WriteProbe there
// unless probe is empty.
func CheckDirectory(dir, probe string) error {
	if err := checkPersistent(dir); err != nil {
		return err
	}
	if probe != "" && !exists(filepath.Join(dir, filepath.Base(probe))) {
		return fmt.Errorf("%s %w", dir, ErrNotShared)
	}
	if !exists(dir) {
		return fmt.Errorf("%s does not exist; check that its file system is mounted", dir)
	}
	own, err := writeProbe(dir)
	if err != nil {
		return err
	}
	return os.Remove(filepath.Join(dir, own))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func explainUnwritable(dir string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, syscall.EROFS):
		return fmt.Errorf("orchd cannot write to %s: %w; its systemd unit allows no writes to /usr, /etc, /boot, /home and /root, so use a directory under /mnt, /srv or /var",
			dir, syscall.EROFS)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("orchd cannot write to %s: %w; check its owner, and no_root_squash for NFS", dir, fs.ErrPermission)
	}
	return fmt.Errorf("orchd cannot write to %s: %w", dir, err)
}

// checkPersistent refuses the directories of PrivateTmp= and ProtectHome=tmpfs, which systemd
// deletes when the service stops.
func checkPersistent(dir string) error {
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // without /proc there is no systemd
	if private := privateMount(string(mounts), dir); private != "" {
		return fmt.Errorf("orchd has a private %s, which systemd deletes when orchd stops; use a directory under /mnt, /srv or /var/backups", private)
	}
	return nil
}

func privateMount(mountinfo, dir string) string {
	const root, mountPoint = 3, 4
	for line := range strings.Lines(mountinfo) {
		f := strings.Fields(line)
		if len(f) <= mountPoint || !strings.HasPrefix(dir+"/", f[mountPoint]+"/") {
			continue
		}
		isHome := f[mountPoint] == "/home" || f[mountPoint] == "/root"
		isPrivateTmp := strings.Contains(f[root], "/systemd-private-")
		isHiddenHome := isHome && strings.Contains(line, " - tmpfs ")
		if isPrivateTmp || isHiddenHome {
			return f[mountPoint]
		}
	}
	return ""
}
