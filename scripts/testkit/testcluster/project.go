package testcluster

import (
	"context"
	"fmt"
	"os/exec"
)

// PackagedSocket is the API socket of an installed node.
const PackagedSocket = "/run/orchd/orchd.sock"

// OpenProjectCommand returns a shell command that creates an open project through a node's socket. It sends the
// request with which the first apply of release 1.0.0 did that; orchctl now creates isolated projects.
func OpenProjectCommand(socket, project string) string {
	const format = `curl -fsS -o /dev/null --unix-socket '%s' -d '{"names": []}' http://orchd/v1/projects/%s/names`
	return fmt.Sprintf(format, socket, project)
}

// OpenProject runs OpenProjectCommand for the node.
func (n *Node) OpenProject(ctx context.Context, project string) error {
	out, err := exec.CommandContext(ctx, "sh", "-c", OpenProjectCommand(n.Socket, project)).CombinedOutput()
	if err != nil {
		return fmt.Errorf("create the open project %s: %w: %s", project, err, out)
	}
	return nil
}
