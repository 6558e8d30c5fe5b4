package volumedir

import (
	"errors"
	"os"
	"testing"
	"time"

	"orch/fsm"
)

func newCountingCluster(t *testing.T) *cluster {
	c := newCluster(t)
	c.apply(fsm.SetLevel{Level: fsm.IntegrityLevel, Seen: c.v.Applied})
	return c
}

func (c *cluster) raise(s Store) fsm.CountVolumes {
	c.t.Helper()
	command, err := s.RaiseCounts(c.t.Context(), c.v, time.Now())
	c.must(err)
	return command
}

// olderClone returns a copy of n1's disk from before its last count.
func (c *cluster) olderClone() Store {
	clone := Store{c.t.TempDir(), "n1"}
	c.must(os.CopyFS(clone.Dir, os.DirFS(c.n1.Dir)))
	c.apply(c.raise(c.n1))
	return clone
}

func (c *cluster) wantMount(s Store, want error) {
	c.t.Helper()
	err := s.Prepare(c.v, dbSpec, 1) // a container may start before the report
	c.sync(s)
	r := c.record()
	if !errors.Is(err, want) || r.Missing != (want != nil) || r.Outdated != (want == errOutdated) {
		c.t.Fatalf("Prepare = %v, record = %+v; want %v", err, r, want)
	}
}

func TestOlderDirectoryIsUnavailableUntilTheNewerReturns(t *testing.T) {
	c := newCountingCluster(t)
	clone := c.olderClone()
	if got := c.raise(clone); len(got.Volumes) > 0 {
		t.Fatalf("the clone counts %+v, want nothing", got)
	}
	good, _, _ := c.n1.Report(c.v)
	c.wantMount(clone, errOutdated)
	if c.apply(good); !c.record().Outdated {
		t.Fatal("a delayed report has made the volume available")
	}
	bad, _, _ := clone.Report(c.v)
	c.wantMount(c.n1, nil)
	if c.apply(bad); c.record().Outdated {
		t.Fatal("a delayed report has made the volume unavailable")
	}
	c.wantMount(clone, errOutdated)
	c.must(os.RemoveAll(clone.Path("data")))
	c.wantMount(clone, ErrMissing)
	c.wantNewerDirectoryKept()
}

func TestNewerDirectoryIsKeptButNotMountedAfterAccept(t *testing.T) {
	c := newCountingCluster(t)
	clone := c.olderClone()
	c.wantMount(clone, errOutdated)
	accept := fsm.AcceptVolume{Key: "data", Epoch: c.record().Epoch}
	c.apply(accept)
	c.wantMount(clone, nil)
	c.apply(accept) // a repeat adopts nothing
	c.wantMount(c.n1, ErrMissing)
	c.wantNewerDirectoryKept()
}

// wantNewerDirectoryKept replaces the volume on another node, and checks that n1 never deletes its directory.
func (c *cluster) wantNewerDirectoryKept() {
	c.t.Helper()
	c.write(c.n2.Staged("import-1", "data"), "imported")
	c.apply(fsm.ImportVolume{Key: "data", Node: "n2", Epoch: c.record().Epoch, Incoming: "import-1"})
	c.sync(c.n2)
	c.sync(c.n1)
	c.must(c.n1.Sweep(c.v, time.Now().Add(2*KeepReplaced)))
	if kept := c.setAside(c.n1); len(kept) != 1 {
		c.t.Errorf("set aside = %q, want the newer directory", kept)
	}
}

func TestCountsRaiseNoFalseAlarm(t *testing.T) {
	for name, event := range map[string]func(c *cluster) (owner Store){
		"power cut before the command": func(c *cluster) Store {
			c.raise(c.n1)
			return c.n1
		},
		"count overtakes a report": func(c *cluster) Store {
			report, _, _ := c.n1.Report(c.v)
			c.apply(c.raise(c.n1))
			c.apply(report)
			return c.n1
		},
		"older state is recovered": func(c *cluster) Store {
			older := c.v
			c.apply(c.raise(c.n1))
			c.v = older
			return c.n1
		},
		"marker of an older release": func(c *cluster) Store {
			c.must(c.n1.saveMarker("data", marker{Cluster: "c1", Epoch: c.record().Epoch}))
			return c.n1
		},
		"count arrives after an import": func(c *cluster) Store {
			late := c.raise(c.n1)
			c.write(c.n1.Staged("import-1", "data"), "imported")
			c.apply(fsm.ImportVolume{Key: "data", Node: "n1", Epoch: c.record().Epoch, Incoming: "import-1"})
			c.sync(c.n1)
			c.apply(late)
			return c.n1
		},
		"move": func(c *cluster) Store {
			c.apply(fsm.FinishMove{ID: c.stageMove().ID, Node: "n2", Copied: []string{"data"}})
			return c.n2
		},
		"shared directory": func(c *cluster) Store {
			c.apply(fsm.ShareVolumes{Node: "n1", With: "n2", Shared: true})
			c.apply(fsm.MoveVolume{Key: "data", Seen: c.v.Applied, To: "n2"})
			return Store{c.n1.Dir, "n2"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCountingCluster(t)
			c.apply(c.raise(c.n1))
			owner := event(c)
			if c.record().Outdated {
				t.Fatalf("record = %+v, want it available", c.record())
			}
			c.wantMount(owner, nil)
			before := c.record().Count.Number
			if c.apply(c.raise(owner)); c.record().Count.Number <= before {
				t.Errorf("count = %+v, want it above %d", c.record().Count, before)
			}
			c.wantMount(owner, nil)
		})
	}
}
