package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"orch/scripts/testcluster"
)

// Whichever side is killed, before or during the freeze, the container is thawed and not replaced,
// the last good copy stays, and a later copy succeeds.
func TestStandbyChaos(t *testing.T) {
	if os.Getenv("CHAOS_VOLUMES") == "" {
		t.Skip("run 'make chaos-standby'")
	}
	c := newVolumeCluster(t, 3, testdataImage(t, "notes"))
	c.apply(notesSpec("store", "volumes: [{name: store, target: /data, backup: {}}]"))
	c.addNote("store", "first")
	source, containers := c.owner("store"), c.containers("store")
	for i := range 10_000 { // so that each round takes long enough to be interrupted
		c.must(os.WriteFile(filepath.Join(source.VolumeDir(), "store", strconv.Itoa(i)), nil, 0o600))
	}
	c.backUp("store")
	good := c.backUp("store")
	target := c.node(good.Node)
	c.via = c.others(source, target)[0]
	awaitPaused := func(want bool) {
		c.await("the container has paused = "+strconv.FormatBool(want), func() error {
			out, err := testcluster.Docker(c.ctx, "inspect", "-f", "{{.State.Paused}}", containers[0])
			if strings.TrimSpace(out) != strconv.FormatBool(want) {
				return errors.Join(err, errors.New(out))
			}
			return nil
		})
	}
	awaitCopying := func() {
		next := good
		next.Slot = 1 - good.Slot
		c.await("the other slot is being written", func() error {
			if len(next.paths("store", "../.id")) > 0 {
				return errors.New("it is complete")
			}
			return nil
		})
	}
	notes := []string{"first"}
	for _, victim := range []*testcluster.Node{source, target} {
		for _, awaitPhase := range []func(){awaitCopying, func() { awaitPaused(true) }} {
			c.ctl("volume", "backup", "store", "--wait", "0")
			awaitPhase()
			victim.Kill()
			awaitPaused(false)
			if got := good.lines("store", "notes"); !slices.Equal(got, notes) || len(good.paths("store", "../.id")) != 1 {
				t.Fatalf("after killing %s, the last good copy has %q, want %q and its ID", victim.ID, got, notes)
			}
			c.must(victim.Start(c.ctx))
			notes = append(notes, strconv.Itoa(len(notes)))
			c.addNote("store", notes[len(notes)-1])
			c.await("all nodes are alive", func() error { _, err := c.via.Ctl(c.ctx, "status"); return errors.Join(err, victim.Ready(c.ctx)) })
			if good = c.backUp("store"); !slices.Equal(good.lines("store", "notes"), notes) {
				t.Fatalf("the next copy has %q, want %q", good.lines("store", "notes"), notes)
			}
		}
	}
	if now := c.containers("store"); !slices.Equal(now, containers) {
		t.Errorf("containers = %v, want still %v", now, containers)
	}
	t.Log(c.ctl("events"))
}

// Without another location, the copy is made on the volume's own disk.
func TestStandbyChaosOnOneNode(t *testing.T) {
	if os.Getenv("CHAOS_VOLUMES") == "" {
		t.Skip("run 'make chaos-standby'")
	}
	c := newVolumeCluster(t, 1, testdataImage(t, "notes"))
	c.apply(notesSpec("store", "volumes: [{name: store, target: /data, backup: {}}]"))
	c.addNote("store", "first")
	c.owner("store")
	c.ctl("volume", "backup", "store", "--wait", "0")
	c.via.Kill()
	c.must(c.via.Start(c.ctx))
	c.awaitOutput("on the same disk", "volume", "backup", "store")
	if got := c.backUp("store").lines("store", "notes"); !slices.Equal(got, []string{"first"}) {
		t.Errorf("copy has %q, want the note", got)
	}
}
