package agent

import (
	"os"
	"path/filepath"
	"testing"

	"orch/agent/cluster/datadir"
	"orch/scripts/testkit/testutil"
)

// The saved view must not be overwritten while the log is behind it.
func TestSavedViewDoesNotGoBack(t *testing.T) {
	d := startCluster(t, "n1")[0]
	f, path := &datadir.Dir{Path: d.cfg.DataDir}, filepath.Join(d.cfg.DataDir, datadir.ViewFile)
	testutil.WaitFor(t, "a view is saved", func() bool { v, _ := f.LoadView(); return v != nil && len(v.Nodes) > 0 })
	d.stop()
	ahead, err := f.LoadView()
	if err != nil {
		t.Fatal(err)
	}
	ahead.Applied += 1000
	ahead.Changed = ahead.Applied
	if err := f.SaveView(ahead); err != nil {
		t.Fatal(err)
	}
	before, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	d.start()
	testutil.WaitFor(t, "it is saved again", func() bool { now, err := os.Stat(path); return err == nil && !os.SameFile(before, now) })
	d.stop()
	v, err := f.LoadView()
	if err != nil {
		t.Fatal(err)
	}
	if v.Changed != ahead.Changed {
		t.Errorf("the view of index %d has replaced that of %d", v.Changed, ahead.Changed)
	}
}
