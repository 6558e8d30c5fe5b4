package proxy

import (
	"slices"
	"testing"
	"time"
)

// These tests check what Service.MaxInFlight promises, in the simulation of simulation_test.go.

// limitCase is a service whose containers have four workers, and its clients.
type limitCase struct {
	name     string
	scenario func(*simulation)
	// collapses has the kinds of request of which round robin fails most.
	collapses []string
	check     func(*testing.T, map[string]simResults)
}

// simLimit is twice the workers, as a plan suggests.
const simLimit = 8

func (c limitCase) runWithLimit(s *simulation) {
	s.configure("web", func(web *Service) { web.MaxInFlight = simLimit })
	c.scenario(s)
}

// TestLimitFailsNothingThatOnlyHasToWait has services that round robin serves completely.
func TestLimitFailsNothingThatOnlyHasToWait(t *testing.T) {
	for _, c := range waitingCases {
		t.Run(c.name, func(t *testing.T) {
			control := harmCase{scenario: c.scenario}.runControl(t)

			for _, cluster := range simClusters {
				t.Run(cluster.String(), func(t *testing.T) {
					got := simulate(t, cluster, c.runWithLimit)

					wantNoHarm(t, cluster, got, control)
					for kind := range control {
						wantAllServed(t, got, kind)
					}
					if c.check != nil {
						c.check(t, got)
					}
				})
			}
		})
	}
}

var waitingCases = []limitCase{{
	// The service gets twice its capacity for 5 s.
	name: "short peak",
	scenario: func(s *simulation) {
		s.deploy("web", simFourWorkers())
		s.arrive("pages", 0.6*simCapacity, simSeconds(0, 25), simPage)
		s.arrive("pages", 1.4*simCapacity, simSeconds(5, 10), simPage)
	},
}, {
	// Visitors leave their long polls before and during such a peak.
	name: "short peak beside abandoned polls",
	scenario: func(s *simulation) {
		s.deploy("web", simFourWorkers().withPolls())
		for i := range 6 {
			s.at(time.Duration(i)*time.Second, func() { simGet("/poll", 24*time.Second)(s.newClient(uint64(i))) })
		}
		s.arrive("pages", 0.6*simCapacity, simSeconds(24, 55), simPage)
		s.arrive("pages", 1.4*simCapacity, simSeconds(27, 32), simPage)
	},
}, {
	// In such a peak, a page that has waited does not wait again for each of its files.
	name: "whole pages in a peak",
	scenario: func(s *simulation) {
		s.deploy("web", simTakes(time.Second).withWorkers(4).withFiles())
		s.arrive("visits", 2, simSeconds(0, 55), simWholePage("/static/site.css"))
		s.arrive("visits", 5, simSeconds(10, 15), simWholePage("/static/site.css"))
	},
}, {
	// Fifty clients of an import each wait 3 s for their turn, beside a few visitors.
	name: "patient clients",
	scenario: func(s *simulation) {
		s.deploy("web", simFourWorkers())
		s.repeat("jobs", 50, simSeconds(5, 30), simJob)
		s.arrive("pages", 4, simSeconds(0, 35), simPage)
	},
}, {
	// Jobs of a second arrive twice as fast as they are done, and the last of them waits for 40 s.
	name: "batch",
	scenario: func(s *simulation) {
		s.deploy("web", simTakes(time.Second).withWorkers(4))
		s.arrive("jobs", 8, simSeconds(0, 40), simJob)
	},
}, {
	// More downloads run than all nodes have slots.
	name: "downloads",
	scenario: func(s *simulation) {
		s.deploy("web", simFourWorkers().withDownloads())
		s.repeat("downloads", 60, simSeconds(0, 30), simDownload)
		s.arrive("pages", 6, simSeconds(0, 30), simPage)
	},
	check: func(t *testing.T, got map[string]simResults) {
		wantQuantile(t, "pages", got["pages"], 1, time.Second)
	},
}}

// Two of three containers are broken, which is too many to skip them.
func TestLimitDoesNotPassTheExcessToBrokenContainers(t *testing.T) {
	c := limitCase{scenario: func(s *simulation) {
		s.deploy("web", simFails, simFails, simTakes(time.Second).withWorkers(4))
		s.arrive("jobs", 40, simSeconds(0, 20), simJob)
	}}
	broken := harmCase{scenario: c.scenario, controlFails: map[string]percentRange{"jobs": {66, 67}}}
	control := broken.runControl(t)

	for _, cluster := range simClusters {
		wantNoHarm(t, cluster, simulate(t, cluster, c.runWithLimit), control)
	}
}

func TestLimitKeepsAnOverloadedServiceServing(t *testing.T) {
	for _, c := range overloadCases {
		t.Run(c.name, func(t *testing.T) {
			control := simulate(t, plainRoundRobin, c.scenario)
			for _, kind := range c.collapses {
				if len(control[kind]) == 0 || control[kind].failedPercent() < 50 {
					t.Errorf("%s: round robin failed %v, want most", kind, control[kind])
				}
			}

			for _, cluster := range simClusters {
				t.Run(cluster.String(), func(t *testing.T) {
					got := simulate(t, cluster, c.runWithLimit)

					wantNoHarm(t, cluster, got, control)
					c.check(t, got)
				})
			}
		})
	}
}

var overloadCases = []limitCase{{
	// Visitors ask for one and a half times the capacity for 70 s, and then for half of it.
	name: "lasting overload",
	scenario: func(s *simulation) {
		s.deploy("web", simFourWorkers().withFiles())
		s.arrive("pages", 1.5*simCapacity, simSeconds(0, 70), simPage)
		s.arrive("files", 2, simSeconds(0, 70), simFile)
		s.arrive("pages afterwards", 0.5*simCapacity, simSeconds(70, 95), simPage)
	},
	collapses: []string{"pages", "pages afterwards"},
	check: func(t *testing.T, got map[string]simResults) {
		settled := simSeconds(30, 70)
		wantCapacityUsed(t, got["pages"], settled, simCapacity)
		// Three nodes keep 24 requests in the container, which alone take it 1.2 s.
		wantQuantile(t, "pages after 30 s", got["pages"].begunIn(settled), 0.5, 1500*time.Millisecond)

		wantAllServed(t, got, "files")
		wantQuantile(t, "files", got["files"], 1, 10*time.Millisecond)

		wantAllServed(t, got, "pages afterwards")
		recovered := got["pages afterwards"].begunIn(simSeconds(85, 95))
		wantQuantile(t, "pages 15 s after the overload", recovered, 1, time.Second)
	},
}, {
	// Jobs that wait for 70 s share an overloaded service with visitors who wait for 10 s.
	name: "patient jobs beside visitors",
	scenario: func(s *simulation) {
		s.deploy("web", simFourWorkers())
		s.arrive("pages", 1.4*simCapacity, simSeconds(0, 60), simPage)
		s.arrive("jobs", 2, simSeconds(0, 60), simGet("/job", 70*time.Second))
	},
	collapses: []string{"pages"},
	check: func(t *testing.T, got map[string]simResults) {
		wantAllServed(t, got, "jobs")
		wantQuantile(t, "jobs", got["jobs"], 1, 25*time.Second) // a job goes first after 20 s
	},
}, {
	// After 30 s of three times the capacity, a second container doubles what is served.
	name: "added container",
	scenario: func(s *simulation) {
		newContainer := func() simHandler { return simTakes(400 * time.Millisecond).withWorkers(4) }

		s.deploy("web", newContainer())
		s.at(30*time.Second, func() { s.deploy("web", newContainer()) })
		s.arrive("pages", 1.5*simCapacity, simSeconds(0, 60), simPage)
	},
	collapses: []string{"pages"},
	check: func(t *testing.T, got map[string]simResults) {
		wantCapacityUsed(t, got["pages"], simSeconds(30, 60), simCapacity)
	},
}}

func (results simResults) begunIn(period simPeriod) simResults {
	return slices.DeleteFunc(slices.Clone(results), func(r simResult) bool { return !period.contains(r.began) })
}

func wantAllServed(t *testing.T, got map[string]simResults, kind string) {
	t.Helper()

	if results := got[kind]; len(results) < minVisitsOfKind || results.failed() > 0 {
		t.Errorf("%s: %v failed, want none of at least %d", kind, results, minVisitsOfKind)
	}
}

// wantCapacityUsed checks that clients got 95% of the responses that the containers could give in a period.
func wantCapacityUsed(t *testing.T, results simResults, period simPeriod, perSecond float64) {
	t.Helper()

	var served float64
	for _, r := range results {
		if r.served && period.contains(r.began+r.took) {
			served++
		}
	}

	percent := 100 * served / (perSecond * (period.to - period.from).Seconds())
	t.Logf("from %v to %v, %.1f%% of the capacity was served", period.from, period.to, percent)
	if percent < 95 {
		t.Errorf("from %v to %v, %.1f%% of the capacity was served, want 95%%", period.from, period.to, percent)
	}
}

// wantQuantile checks the times of the requests that were served.
func wantQuantile(t *testing.T, what string, results simResults, quantile float64, limit time.Duration) {
	t.Helper()

	var times []time.Duration
	for _, r := range results {
		if r.served {
			times = append(times, r.took)
		}
	}
	if len(times) == 0 {
		t.Fatalf("%s: none was served", what)
	}

	slices.Sort(times)
	got := times[int(quantile*float64(len(times)-1))]
	t.Logf("%s: %.0f%% were served within %v", what, 100*quantile, got)
	if got > limit {
		t.Errorf("%s: %.0f%% were served within %v, want %v", what, 100*quantile, got, limit)
	}
}
