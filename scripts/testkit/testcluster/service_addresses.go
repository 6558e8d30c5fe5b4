package testcluster

import (
	"fmt"
	"os"
	"path/filepath"

	"orch/scripts/testkit/testutil"
)

// reserveServiceAddresses gives a new node of an earlier release its block. Until de7fde66, a node
// took the first block that no process held, even that of another test's node which was restarting.
func (n *Node) reserveServiceAddresses() error {
	file := filepath.Join(n.Dir, "data", "inside")
	if _, err := os.Stat(file); n.Binary == "" || err == nil {
		return nil
	}
	number, release := testutil.ReserveServiceBlock()
	n.reservations = append(n.reservations, release)
	return os.WriteFile(file, fmt.Appendln(nil, number), 0o600)
}
