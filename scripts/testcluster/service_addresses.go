package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
)

// A machine has 32 blocks of service addresses, and nodes take them from the first on. The last
// ones are for the nodes of earlier releases.
const lastBlock, releaseBlocks = 31, 12

var assignedBlocks atomic.Int32

// assignServiceAddresses gives a new node of an earlier release its block. Until de7fde66, a node
// took the first block that no process held, even that of another test's node which was restarting.
func (n *Node) assignServiceAddresses() error {
	file := filepath.Join(n.Dir, "data", "inside")
	if _, err := os.Stat(file); n.Binary == "" || err == nil {
		return nil
	}
	return os.WriteFile(file, fmt.Appendln(nil, lastBlock-assignedBlocks.Add(1)%releaseBlocks), 0o600)
}
