package control

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

func (m *planModel) impair(node string) {
	if !m.tryApply(fsm.SetNodeImpaired{Node: node, Impaired: true}) {
		m.t.Fatalf("the mark of %s was refused", node)
	}
}

// hangEngine makes a node stop following its rows, and marks it.
func (m *planModel) hangEngine(node string) {
	m.hungNode = node
	m.tryApply(fsm.SetNodeImpaired{Node: node, Impaired: true, SilentSince: m.now})
}

func (m *planModel) recoverNode(node string) {
	m.hungNode = ""
	m.tryApply(fsm.SetNodeImpaired{Node: node})
}

func (m *planModel) update(spec appspec.Spec) {
	spec.Image += ":new"
	m.tryApply(fsm.PutService{Spec: spec})
}

func (m *planModel) wantOutcome(service string, want fsm.Outcome) {
	m.t.Helper()
	if sv, _ := m.s.Service(service); sv.Newest().Outcome != want || sv.Newest().From != 0 {
		m.t.Fatalf("revision = %+v, want %s\n%+v", sv.Newest(), want, m.s.Rows(service))
	}
}

func (m *planModel) skippedRows() []fsm.Container {
	return slices.DeleteFunc(slices.Clone(m.s.Containers), func(row fsm.Container) bool { return !row.StopSkipped })
}

func TestImpairedNodeKeepsWhatWorksAndIsChosenLast(t *testing.T) {
	m := newPlanModel(t, dataSpec("web", "", 3))
	m.impair("a")
	m.run(10*time.Minute, m.checkUnchanged())

	m.putServices(dataSpec("api", "", 4))
	m.wantNodes("api", "b b c c")

	m.impair("b")
	m.impair("c")
	m.putServices(dataSpec("mail", "", 1))
	m.wantNodes("mail", "a")
}

func TestUpdateLeavesImpairedNodeUnlessItHasTheData(t *testing.T) {
	db, web := dataSpec("db", appspec.ScopeCluster, 1, "data"), dataSpec("web", "", 3)
	m := newPlanModel(t, db, web)
	m.wantNodes("db", "a")
	m.impair("a")

	m.update(db)
	m.update(web)
	m.run(2*time.Minute, m.checkServing("web", 3))

	m.wantOutcome("web", fsm.Good)
	m.wantNodes("db", "a")
	if strings.Contains(m.nodesOf("web"), "a") {
		t.Errorf("web runs on %s, want none on a", m.nodesOf("web"))
	}

	m.recoverNode("a")
	m.run(2*time.Minute, m.checkServing("web", 3))
	if !strings.Contains(m.nodesOf("web"), "a") {
		t.Errorf("web runs on %s, want a to get its share again", m.nodesOf("web"))
	}
}

func TestUpdateGoesOnWithoutSilentNodeAfterTwoMinutes(t *testing.T) {
	for name, knownAfter := range map[string]time.Duration{"known before": 0, "found in the update": 40 * time.Second} {
		t.Run(name, func(t *testing.T) {
			web := dataSpec("web", "", 3)
			m := newPlanModel(t, web)
			m.hungNode = "b"
			m.update(web)
			m.run(knownAfter)
			m.hangEngine("b")

			m.run(skipStopAfter-knownAfter-5*time.Second, m.checkServing("web", 3))
			m.wantOutcome("web", fsm.Rolling)
			m.wantUpcoming("go on without web/2", "unless b can stop it")

			m.run(90*time.Second, m.checkServing("web", 3))
			m.wantOutcome("web", fsm.Good)
			if skipped := m.skippedRows(); len(skipped) != 1 || len(m.s.Containers) != 4 {
				t.Fatalf("rows = %+v, want three new ones and the skipped one", m.s.Containers)
			}

			if slices.ContainsFunc(m.s.Containers, func(row fsm.Container) bool { return row.StandIn }) {
				t.Errorf("rows = %+v, want the stand-in to have become an ordinary row", m.s.Containers)
			}
			m.run(time.Minute, m.checkUnchanged())

			m.recoverNode("b")
			m.run(2*time.Minute, m.checkServing("web", 3))
			m.wantNodes("web", "a b c")
		})
	}
}

func TestUpdateWaitsForSilentNodeIfContainerMustNotRunTwice(t *testing.T) {
	stopsFirst := dataSpec("web", "", 1)
	stopsFirst.Rollout.Order = appspec.StopFirst

	for name, spec := range map[string]appspec.Spec{
		"stop-first":        stopsFirst,
		"a volume":          dataSpec("web", appspec.ScopeCluster, 1, "data"),
		"no node with room": onePerNode(3),
	} {
		t.Run(name, func(t *testing.T) {
			m := newPlanModel(t, spec)
			m.hangEngine("a")
			m.update(spec)

			m.run(10*time.Minute, m.checkServing("web", spec.Scale.Min))
			m.wantUpcoming("roll out web revision 2", "a cannot stop it now")

			m.recoverNode("a")
			m.run(2 * time.Minute)
			m.wantOutcome("web", fsm.Good)
		})
	}
}

func TestStopOfWorkerIsNeverSkipped(t *testing.T) {
	cron := appspec.Spec{Name: "cron", Image: "x", Private: true,
		Health: appspec.Health{Type: appspec.HealthNone}}.WithDefaults()
	marks := appspec.SpecMarks{Compose: true, AllowsWorker: true}

	m := newPlanModel(t)
	m.tryApply(fsm.PutService{Spec: cron, Marks: marks})
	m.run(time.Minute)

	row := m.s.Containers[0]
	m.tryApply(fsm.ReportListening{Node: row.Node, Service: "cron", Number: row.Number, Created: row.Created,
		Listening: fsm.ListeningNever})

	m.hungNode = row.Node
	cron.Image = "y"
	m.tryApply(fsm.PutService{Spec: cron, Marks: marks})
	m.run(time.Minute)
	m.hangEngine(row.Node)

	m.run(10*time.Minute, m.checkUnchanged())
	if row = m.s.Containers[0]; row.Desired != fsm.Stopped || row.StopSkipped {
		t.Errorf("row = %+v, want it to wait for its stop", row)
	}
}

func TestContainerThatCannotBeKilledHoldsUpOnlyItself(t *testing.T) {
	db, web := dataSpec("db", appspec.ScopeCluster, 1, "data"), dataSpec("web", "", 3)
	m := newPlanModel(t, db, web)
	m.impair("a")

	m.update(db)
	m.run(time.Minute)
	m.wantOutcome("db", fsm.Good)

	m.hungNode = "a"
	m.update(web)
	m.run(skipStopAfter, m.checkServing("web", 3))
	m.wantOutcome("web", fsm.Rolling)

	m.run(2*time.Minute, m.checkServing("web", 3))
	m.wantOutcome("web", fsm.Good)
}

func TestRebootRepairsSilentNode(t *testing.T) {
	stopsFirst := dataSpec("cron", "", 3)
	stopsFirst.Rollout.Order = appspec.StopFirst

	m := newPlanModel(t, dataSpec("db", appspec.ScopeCluster, 1, "data"), dataSpec("web", "", 3), stopsFirst)
	m.hangEngine("a")

	reboot := withReboots(m.volumeModel, func() { m.run(time.Second) })
	reboot.begin("a")
	reboot.reach(fsm.RebootBooting, "")

	m.recoverNode("a")
	reboot.reach(fsm.RebootFinished, "")
	m.run(time.Minute, m.checkServing("db", 1), m.checkServing("web", 3), m.checkServing("cron", 3))
}

func TestStoppedServiceWaitsForSilentNode(t *testing.T) {
	m := newPlanModel(t, dataSpec("web", "", 3))
	m.hangEngine("b")
	m.tryApply(fsm.StopService{Service: "web", Stopped: true})

	m.run(10 * time.Minute)

	m.wantNodes("web", "b")
	m.wantUpcoming("stop web/2", "as soon as b can")
}

func TestSilentNodeDoesNotHoldUpTheImage(t *testing.T) {
	web := dataSpec("web", "", 3)
	m := newPlanModel(t, web)
	m.hangEngine("b")

	web.Image = "x:2"
	m.tryApply(fsm.PutService{Spec: web, Digest: "sha256:2"})
	for _, node := range []string{"a", "c"} {
		if !m.tryApply(fsm.HaveImage{Node: node, Key: "sha256:2", Has: true}) {
			t.Fatalf("the image of %s was refused", node)
		}
	}

	m.run(4*time.Minute, m.checkServing("web", 3))
	m.wantOutcome("web", fsm.Good)
}

func isOn(node string) func(*fakeContainer) bool {
	return func(container *fakeContainer) bool { return strings.HasPrefix(container.addr, node+":") }
}

func TestNewContainerLeavesNodeThatTurnsOutToBeImpaired(t *testing.T) {
	withRolledOutService(t, testSpec(2), func(c *fakeCluster, _ func(string)) {
		c.failChecks(frozen, isOn("c"))
		c.mustPropose(fsm.PutService{Spec: specWithImage("acts:2", func(s *appspec.Spec) {
			s.Scale = testSpec(2).Scale
		})})
		c.waitUntil(5*time.Second, "the stand-in is on c", func(v *fsm.State) bool { return rowsPerNode(v)["c"] == 1 })

		c.mustPropose(fsm.SetNodeImpaired{Node: "c", Impaired: true})

		c.waitUntil(time.Minute, "the version is good", withRowBounds(c.t, 2, 4, revisionIs(2, fsm.Good)))
	})
}

func TestContainerThatFailsAloneIsReplacedOnAnotherNode(t *testing.T) {
	for name, fail := range map[string]func(*fakeCluster){
		"its check fails":   func(c *fakeCluster) { c.failChecks(http.StatusServiceUnavailable, isOn("b")) },
		"its requests fail": func(c *fakeCluster) { c.markFailing(2, "a") },
		"it hangs": func(c *fakeCluster) {
			c.respondWith(func(container *fakeContainer, _ string) int {
				if isOn("b")(container) {
					return frozen
				}
				return http.StatusOK
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRolledOutService(t, testSpec(3), func(c *fakeCluster, _ func(string)) {
				avoidsB := func(v *fsm.State) bool { return rowsPerNode(v)["b"] == 0 }

				fail(c)
				c.waitUntil(5*time.Minute, "it has moved, with its port", func(v *fsm.State) bool {
					return avoidsB(v) && allRunning(3, "acts:1")(v)
				})

				newer := specWithImage("acts:2", func(s *appspec.Spec) { s.Scale = testSpec(3).Scale })
				c.mustPropose(fsm.PutService{Spec: newer})
				c.holdsFor(2*time.Minute, "neither the update nor rebalancing uses b", avoidsB)
				c.waitUntil(time.Second, "the version is good", revisionIs(2, fsm.Good))
			})
		})
	}
}

func TestFaultsOfApplicationDoNotDriveReplicasTogether(t *testing.T) {
	withRolledOutService(t, testSpec(3), func(c *fakeCluster, _ func(string)) {
		for round := range 6 {
			row := mustRow(c.t, c, 1+round%3)
			broken := c.net.container(rowAddr(row))
			c.failChecks(http.StatusServiceUnavailable, func(other *fakeContainer) bool { return other == broken })

			c.waitUntil(time.Minute, "it is replaced", func(v *fsm.State) bool {
				if len(rowsPerNode(v)) < 2 {
					c.t.Fatalf("all replicas share a node:\n%s", c.dump())
				}
				return mustRow(c.t, c, row.Number).Generation > row.Generation && allRunning(3, "acts:1")(v)
			})
			c.holdsFor(time.Minute, "two nodes serve", func(v *fsm.State) bool { return len(rowsPerNode(v)) >= 2 })
		}
	})
}

func TestOneFailureLeavesAReplicaOnEachOfTwoNodes(t *testing.T) {
	withRolledOutService(t, testSpec(2), func(c *fakeCluster, _ func(string)) {
		c.mustPropose(fsm.DrainNode{ID: "c", Deadline: nowMillis() + 600_000})
		broken := c.net.container(rowAddr(mustRow(c.t, c, 1)))
		c.failChecks(http.StatusServiceUnavailable, func(other *fakeContainer) bool { return other == broken })

		c.holdsFor(time.Minute, "both nodes have one", func(v *fsm.State) bool { return len(rowsPerNode(v)) == 2 })
		c.wantRestarts(1)
	})
}

func TestPlacementCountsContainersForEachGiB(t *testing.T) {
	for name, c := range map[string]struct {
		nodes []int64
		want  string
	}{
		"equal nodes":            {[]int64{8000, 8000, 8000}, "a b c a b c"},
		"equal in whole GiB":     {[]int64{7500, 8100, 7900}, "a b c a b c"},
		"one node is larger":     {[]int64{1000, 1000, 4000}, "c c c a b c"},
		"one size is not known":  {[]int64{1000, 8000}, "a b c a b c"},
		"the small one is first": {[]int64{1000, 8000, 8000}, "b c b c b c"},
	} {
		t.Run(name, func(t *testing.T) {
			m := sizedModel(t, c.nodes...)

			var got []string
			for service := range strings.FieldsSeq("db mail redis search web worker") {
				m.putServices(specWithMemory(service, 1, 64))
				got = append(got, m.nodesOf(service))
			}

			if strings.Join(got, " ") != c.want {
				t.Errorf("nodes = %v, want %s", got, c.want)
			}
			m.run(5*time.Minute, m.checkUnchanged())
		})
	}
}

func TestRebalancingFillsLargerNode(t *testing.T) {
	m := newPlanModel(t)
	for service := range strings.FieldsSeq("db mail redis search web worker") {
		m.putServices(specWithMemory(service, 1, 64))
	}

	for i, mib := range []int64{1000, 1000, 4000} {
		m.tryApply(fsm.ReportMemory{Node: dataNodes[i], MemoryMiB: mib})
	}
	m.run(5 * time.Minute)

	if got := len(m.s.RowsOn("c")); got != 4 {
		t.Errorf("c has %d of 6 containers, want 4", got)
	}
	m.run(5*time.Minute, m.checkUnchanged())
}
