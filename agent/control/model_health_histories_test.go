package control

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"orch/fsm"
	"orch/scripts/testkit/testutil"
)

// historiesOf returns the history of a seed. Every fourth seed has a second history about health checks, and
// as many have one about workers.
func historiesOf(seed uint64) []history {
	switch seed % 4 {
	case 1:
		return []history{generateHistory(seed), generateHealthHistory(seed)}
	case 3:
		return []history{generateHistory(seed), generateWorkerHistory(seed)}
	}
	return []history{generateHistory(seed)}
}

// generateHealthHistory makes dependencies fail and containers break, and puts other steps into each phase.
func generateHealthHistory(seed uint64) history {
	g := &historyGenerator{Rand: rand.New(rand.NewPCG(seed, 1))}
	g.noise = pick(g, 0, 0.5, 1)
	g.services = strings.Fields(pick(g, "web", "web", "web", "db", "files", "web db", "db worker", "web etcd"))
	g.volumes = []string{"db"}
	if slices.Contains(g.services, "files") {
		g.volumes = []string{"files"}
	}

	g.chances = map[string]float64{"stop-first": pick(g, 0, 0, 0.5)}
	for _, option := range rareOptions {
		g.chances[option] = 0
	}
	for _, service := range g.services {
		g.addVerb("apply", service)
	}
	g.addWait("wait", "20s")

	g.chances["crash"] = 0.1
	g.chances["unhealthy"] = 0.1
	for range 1 + g.IntN(3) {
		g.addHealthFault(pick(g, "lose-dependency", "lose-dependency", "break"))
		g.addWait("wait", "200ms", "2s", "8s", "40s", "70s", "340s")
		g.steps = append(g.steps, "restore-dependencies", "recover")
		g.addWait("wait", "1s", "3s", "20s")
	}

	g.addHealthFault(pick(g, "break", "break", "report-failing"))
	return g.steps
}

func (g *historyGenerator) addHealthFault(verb string) {
	g.addVerb(verb)
	for range g.IntN(4) {
		if phases := strings.Fields(phasesAfter[verb]); len(phases) > 0 && g.IntN(2) == 0 {
			g.addWait(pick(g, "until", "hold"), phases...)
		} else {
			g.addWait("wait", "200ms", "2s", "8s", "20s", "31s")
		}

		verb = pick(g, "elect", "elect", "apply", "apply", "rollback", "restart", "scale", "drain", "undrain", "move",
			"backup", "reboot", "deploy", "rollback-project", "rollback-data", "kill-daemon", "power-off", "cut-off",
			"slow-down", "crash", "hang", "break", "lose-dependency", "report-failing")
		g.addVerb(verb)
	}
}

// The promises must allow for any mix of faults, so only this test shows that a simple repair is quick.
func TestModelRestartsUnhealthyContainersOnTime(t *testing.T) {
	testutil.WithoutRace(t)
	for _, c := range []struct {
		service, steps string
		restarts       int
	}{
		{"web", "lose-dependency web staggered, wait 3s, restore-dependencies, wait 20s", 0},
		{"web", "lose-dependency web frozen, wait 140s, elect, wait 140s", 0},
		{"web", "lose-dependency web, wait 170s, elect, wait 170s", 1},
		{"web single", "lose-dependency web blocks-start, wait 340s", 0},
		{"db", "lose-dependency db, wait 300s", 1},
		{"db", "lose-dependency db, wait 380s", 2},
		{"web", "break web first, wait 20s", 1},
		{"web", "break web all, wait 40s", 2},
		{"db", "break db all, wait 20s, elect, wait 25s", 1},
		{"web", "report-failing web n2, wait 20s", 1},
		{"web", "afflict web overloaded, wait 340s", 0},
		{"web", "afflict web rate-limited, wait 170s, elect, wait 170s", 0},
	} {
		t.Run(c.steps, func(t *testing.T) {
			m := newClusterModel(newModelStats())
			for step := range strings.SplitSeq("apply "+c.service+", wait 20s, "+c.steps, ", ") {
				m.runStep(step)
			}

			restarts := 0
			for _, e := range m.log {
				switch command := e.command.(type) {
				case fsm.RestartUnhealthy, fsm.Renew:
					restarts++
				case fsm.Relaunch:
					if command.Row.Number == 1 { // a stand-in may be unable to start
						t.Errorf("the first container was killed: %s", command.Reason)
					}
				}
			}
			if restarts != c.restarts {
				t.Errorf("restarts = %d, want %d\n%s", restarts, c.restarts, m.describe(30))
			}
		})
	}
}

func TestModelServesAgainAfterARestartInASharedFailure(t *testing.T) {
	for _, restart := range []string{"move db n2", "backup db", "drain owner 5m", "crash db owner"} {
		m := newClusterModel(newModelStats())
		steps := history{"apply db quiesce-stop", "wait 20s", "lose-dependency db", "wait 8s", restart, "wait 25s"}
		for _, step := range steps {
			m.runStep(step)
		}

		rows := m.s.Rotation(clusterName(modelProject, "db"))
		if len(rows) != 1 {
			t.Errorf("after %q, %d containers serve, want 1\n%s", restart, len(rows), m.describe(20))
		}
	}
}

func TestModelPlacesOneStandInDuringALongSharedFailure(t *testing.T) {
	m := newClusterModel(newModelStats())
	for _, step := range []string{"apply web", "wait 20s", "lose-dependency web", "wait 1000s"} {
		m.runStep(step)
	}

	standIns := 0
	for _, e := range m.log {
		if place, ok := e.command.(fsm.Place); ok && place.StandIn {
			standIns++
		}
	}
	if standIns != 1 {
		t.Errorf("stand-ins = %d, want 1\n%s", standIns, m.describe(30))
	}
}
