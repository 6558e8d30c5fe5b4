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

// Supervised reports whether a service manager receives this process's notifications.
func Supervised() bool { return os.Getenv("NOTIFY_SOCKET") != "" }

// systemctlTimeout limits a query to systemd.
const systemctlTimeout = 2 * time.Second

// CheckRestartPolicy returns an error if systemd would not restart this service after a crash. If
// the policy cannot be queried, it assumes that the supervisor restarts the service and returns
// nil.
func CheckRestartPolicy(ctx context.Context) error {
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
		return fmt.Errorf("%s has Restart=%s: run 'systemctl edit %s' and set Restart=always", unit, policy, unit)
	}
	return nil
}
