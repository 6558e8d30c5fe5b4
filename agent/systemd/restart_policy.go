package systemd

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path"
	"time"
)

// Watched says whether a service manager hears how this process is.
func Watched() bool { return os.Getenv("NOTIFY_SOCKET") != "" }

// systemctlTimeout bounds a question to the service manager.
const systemctlTimeout = 2 * time.Second

// Restarts says why the service manager would not start this service again after a crash, or nil.
// One that can not be asked is taken at its word, for who watches a service restarts it.
func Restarts(ctx context.Context) error {
	group, err := os.ReadFile("/proc/self/cgroup")
	unit := path.Base(string(bytes.TrimSpace(group)))
	if err != nil || path.Ext(unit) != ".service" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, systemctlTimeout)
	defer cancel()
	output, err := exec.CommandContext(ctx, "systemctl", "show", "--property=Restart", "--value", unit).Output()
	switch policy := string(bytes.TrimSpace(output)); {
	case err != nil:
	case policy == "no" || policy == "on-success":
		return fmt.Errorf("%s has Restart=%s: 'systemctl edit %s' and give it Restart=always", unit, policy, unit)
	}
	return nil
}
