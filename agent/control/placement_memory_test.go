package control

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"orch/fsm"
	"orch/fsm/appspec"
)

// sizedModel returns a model in which nodes a, b and c have the given memory in MiB.
func sizedModel(t rapid.TB, memory ...int64) *planModel {
	m := newPlanModel(t)
	for i, mib := range memory {
		m.tryApply(fsm.ReportMemory{Node: dataNodes[i], MemoryMiB: mib})
	}
	return m
}

func specWithMemory(name string, containers int, mib int64) appspec.Spec {
	s := dataSpec(name, "", containers)
	s.Resources.MemoryMiB = mib
	return s
}

func TestPlacementPrefersNodesWithFreeMemory(t *testing.T) {
	for name, c := range map[string]struct {
		nodes []int64
		spec  appspec.Spec
		want  string
	}{
		"only one node is large enough": {[]int64{1000, 1000, 8000}, specWithMemory("web", 3, 2000), "c c c"},
		"small nodes take what fits":    {[]int64{1000, 1000, 8000}, specWithMemory("web", 6, 600), "a b c c c c"},
		"full rather than too small":    {[]int64{1000, 1000, 3000}, specWithMemory("web", 2, 2000), "c c"},
		"no node is large enough":       {[]int64{1000, 1000, 1000}, specWithMemory("web", 3, 2000), "a b c"},
		"unknown memory counts as free": {[]int64{1000, 1000}, specWithMemory("web", 1, 2000), "c"},
	} {
		t.Run(name, func(t *testing.T) {
			m := sizedModel(t, c.nodes...)
			m.putServices(c.spec)
			m.wantNodes("web", c.want)
			m.run(time.Minute, m.checkUnchanged())
		})
	}
}

func TestDrainedContainerGoesWhereItsStandInIs(t *testing.T) {
	m := sizedModel(t, 3000, 1000, 3000)
	m.putServices(specWithMemory("web", 1, 2000), specWithMemory("other", 1, 900))
	m.tryApply(fsm.DrainNode{ID: "a", Deadline: m.now + 600_000})
	m.run(time.Minute, m.checkServing("web", 1))
	m.wantNodes("web", "c")
}

func TestRaisedLimitMovesContainerToNodeWithFreeMemory(t *testing.T) {
	m := sizedModel(t, 2000, 2000, 4000)
	m.putServices(specWithMemory("other", 1, 100), specWithMemory("web", 1, 500))
	m.wantNodes("web", "a")
	m.putServices(specWithMemory("web", 1, 3000))
	m.wantNodes("web", "c")
}

func TestReportedMemoryMovesNoRunningContainer(t *testing.T) {
	m := newPlanModel(t, specWithMemory("web", 3, 2000))
	for i, mib := range []int64{1000, 1000, 8000} {
		m.tryApply(fsm.ReportMemory{Node: dataNodes[i], MemoryMiB: mib})
	}
	m.run(time.Minute, m.checkUnchanged())
}

func TestOvercommittedNodesAreStillRebalanced(t *testing.T) {
	m := sizedModel(t, 500, 500, 500)
	m.tryApply(fsm.DrainNode{ID: "c", Deadline: m.now + 1})
	m.putServices(dataSpec("web", "", 9))
	m.tryApply(fsm.DrainNode{ID: "c"})
	m.run(2 * time.Minute)
	m.wantNodes("web", "a a a b b b c c c")
}

// For any sizes, every container runs, and rebalancing terminates without overcommitting a cluster
// that was not overcommitted.
func TestRebalancingWithMemorySettles(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := sizedModel(t, rapid.SliceOfN(rapid.SampledFrom([]int64{500, 1000, 4000}), 3, 3).Draw(t, "nodes")...)
		lateNode := rapid.SampledFrom(dataNodes).Draw(t, "drained at first")
		m.tryApply(fsm.DrainNode{ID: lateNode, Deadline: m.now + 1})
		containers := 0
		for i := range rapid.IntRange(1, 2).Draw(t, "services") {
			spec := specWithMemory(fmt.Sprint("s", i), rapid.IntRange(1, 4).Draw(t, "containers"),
				rapid.SampledFrom([]int64{100, 450, 900, 3000}).Draw(t, "limit"))
			m.tryApply(fsm.PutService{Spec: spec})
			containers += spec.Scale.Min
		}
		m.run(15 * time.Second)
		overcommitted := func() bool { return strings.Contains(fmt.Sprint(fsm.NoteMessages(memoryNotes(m.s))), "add up to more") }
		before := overcommitted()
		m.tryApply(fsm.DrainNode{ID: lateNode})
		m.run(100 * time.Second)
		m.run(20*time.Second, m.checkUnchanged())
		if countHealthy(m.s.Containers) != containers || overcommitted() && !before {
			t.Fatalf("containers = %+v, notes = %q; want %d healthy and no new overcommitment",
				m.s.Containers, fsm.NoteMessages(memoryNotes(m.s)), containers)
		}
	})
}

func TestMemoryNotes(t *testing.T) {
	withData := dataSpec("db", appspec.ScopeCluster, 1, "data")
	withData.Resources.MemoryMiB = 3000
	for name, c := range map[string]struct {
		nodes []int64
		spec  appspec.Spec
		want  []string
	}{
		"enough memory":            {[]int64{4000, 4000, 4000}, specWithMemory("web", 3, 2000), nil},
		"no memory for a failover": {[]int64{3000, 3000, 3000}, specWithMemory("web", 3, 2000), []string{"a (web), b (web), c (web) if that node is lost"}},
		"one large node":           {[]int64{1000, 1000, 3000}, specWithMemory("web", 2, 2000), []string{"on c (4000 of 3000 MiB)", "c (web) if that node is lost"}},
		"it waits for its data":    {[]int64{4000, 1000, 1000}, withData, nil},
		"default limits":           {[]int64{500, 500, 500}, dataSpec("web", "", 9), nil},
	} {
		m := sizedModel(t, c.nodes...)
		m.putServices(c.spec)
		notes := fsm.NoteMessages(memoryNotes(m.s))
		if len(notes) != len(c.want) {
			t.Fatalf("%s: notes = %q, want %q", name, notes, c.want)
		}
		for i, want := range c.want {
			if !strings.Contains(notes[i], want) {
				t.Errorf("%s: note = %q, want %q", name, notes[i], want)
			}
			subjects := StatusNotes(m.s)[i].Subjects
			if len(subjects) == 0 || (subjects[0].Service == "web") != strings.Contains(want, "(web)") {
				t.Errorf("%s: subjects = %+v, want those of %q", name, subjects, want)
			}
		}
	}
}

func TestContainersWithoutLimitsArePlacedAndScaled(t *testing.T) {
	m := sizedModel(t, 1000, 1000, 1000)
	m.putServices(specWithMemory("db", 1, 900))
	m.putServices(specWithMemory("web", 6, appspec.Unlimited))
	m.wantNodes("web", "b b b c c c")
	m.run(time.Minute, m.checkUnchanged())
	spec := appspec.Spec{Scale: appspec.Scale{CPU: 50},
		Resources: appspec.Resources{CPUs: appspec.Unlimited}}.WithDefaults()
	if got := scaleMetrics(spec)[0].target; got != "0.5" {
		t.Errorf("target = %s CPUs, want half of one", got)
	}
}
