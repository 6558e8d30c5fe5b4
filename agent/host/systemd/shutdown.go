package systemd

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"time"
)

// shutdownQueryTimeout is longer than systemctlTimeout, because a machine is busy when all its services stop.
const shutdownQueryTimeout = 5 * time.Second

// IsShuttingDown reports whether the machine is about to reboot or power off. It is false without systemd.
func IsShuttingDown(ctx context.Context) (bool, error) {
	if !Supervised() {
		return false, nil
	}

	ctx, cancel := context.WithTimeout(ctx, shutdownQueryTimeout)
	defer cancel()

	output, err := exec.CommandContext(ctx, "systemctl", "is-system-running").Output()
	state := string(bytes.TrimSpace(output))
	if err != nil && state == "" { // it also fails in every state but "running"
		return false, fmt.Errorf("systemctl is-system-running: %w", err)
	}
	return state == "stopping", nil
}
