package datadir

import (
	"errors"
	"path/filepath"
	"testing"
)

func TestNodeIDIsStoredWhileTheNodeIsAMember(t *testing.T) {
	for name, c := range map[string]struct {
		setAside func(*Dir, string) (string, error)
		want     string
	}{
		"reset": {(*Dir).SetAsideForRejoin, "web-1"},
		"leave": {(*Dir).SetAside, ""},
	} {
		d, err := Open(filepath.Join(t.TempDir(), "data"))
		if err != nil {
			t.Fatal(err)
		}
		defer d.Close()
		err = errors.Join(d.SaveIdentity(Identity{ClusterID: "c", NodeID: "web-1"}), d.writeFile(keyFile, nil))
		if got := StoredNodeID(d.Path); err != nil || got != "web-1" {
			t.Fatalf("ID of a member = %q, %v; want web-1", got, err)
		}
		_, err = c.setAside(d, "c")
		if got := StoredNodeID(d.Path); err != nil || got != c.want {
			t.Errorf("ID after a %s = %q, %v; want %q", name, got, err, c.want)
		}
	}
}
