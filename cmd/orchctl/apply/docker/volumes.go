package docker

import (
	"context"
	"os/exec"
	"strings"
	"time"
)

// volumeListTimeout is short, because the list is only needed for advice.
const volumeListTimeout = 3 * time.Second

// VolumeNames returns the names of the local Docker volumes, or none if Docker is missing or does not respond.
func VolumeNames(ctx context.Context) []string {
	ctx, cancel := context.WithTimeout(ctx, volumeListTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "docker", "volume", "ls", "--quiet")
	cmd.WaitDelay = time.Second // the ssh of a remote context may keep the output open
	out, _ := cmd.Output()
	return strings.Fields(string(out))
}
