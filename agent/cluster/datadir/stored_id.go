package datadir

import (
	"os"
	"path/filepath"
	"strings"
	"time"
)

// StoredNodeID returns the ID of the node that a data directory belongs to, or "". It takes no lock,
// which another orchd has during a handover. Open and ReadIdentity report an unusable directory.
// cmd/orchctl/admin/setup/inspect.sh follows the same rule.
func StoredNodeID(path string) string {
	if id, ok, _ := (&Dir{Path: path}).ReadIdentity(""); ok {
		return id.NodeID
	}
	// A node that has set its state aside, but kept its key, is still a member and will rejoin.
	last := lastSetAside(path)
	if last == "" {
		return ""
	}
	if _, err := os.Stat(filepath.Join(last, keyFile)); err == nil {
		return ""
	}
	id, _, _ := (&Dir{Path: last}).ReadIdentity("")
	return id.NodeID
}

// lastSetAside returns the newest directory that moveAside has made, or "".
func lastSetAside(path string) (last string) {
	entries, _ := os.ReadDir(path)
	var newest time.Time
	for _, e := range entries {
		info, err := e.Info()
		if err == nil && strings.HasPrefix(e.Name(), setAsidePrefix) && info.ModTime().After(newest) {
			last, newest = filepath.Join(path, e.Name()), info.ModTime()
		}
	}
	return last
}
