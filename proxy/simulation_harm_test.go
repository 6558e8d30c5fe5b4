package proxy

import (
	"maps"
	"slices"
	"testing"
	"time"
)

const (
	// maxHarmPoints is how many percentage points more of a kind of request may fail than under round robin.
	maxHarmPoints = 2
	// minVisitsOfKind keeps a single request from deciding a comparison.
	minVisitsOfKind = 100
)

// harmCase is a service and its clients.
type harmCase struct {
	name     string
	scenario func(*simulation)
	// controlFails has the kinds of request that fail under round robin too. No others may.
	controlFails map[string]percentRange
}

type percentRange struct{ low, high float64 }

func (r percentRange) contains(percent float64) bool { return r.low <= percent && percent <= r.high }

// TestOrdinaryServicesFailNoMoreThanUnderRoundRobin is the test that every automatic rule of the proxy must pass.
// Its services have no settings, and stay below the limits of a node.
func TestOrdinaryServicesFailNoMoreThanUnderRoundRobin(t *testing.T) {
	for _, c := range slices.Concat(slowDependencyCases, busyServerCases, longRequestCases, faultyServiceCases) {
		t.Run(c.name, func(t *testing.T) {
			control := c.runControl(t)
			for _, cluster := range simClusters {
				wantNoHarm(t, cluster, simulate(t, cluster, c.scenario), control)
			}
		})
	}
}

// runControl runs the case under round robin, and checks that it is the situation that it claims to be.
func (c harmCase) runControl(t *testing.T) map[string]simResults {
	t.Helper()

	control := simulate(t, plainRoundRobin, c.scenario)
	if len(control) == 0 {
		t.Fatal("the scenario sends no requests")
	}
	for kind := range c.controlFails {
		if control[kind] == nil {
			t.Errorf("%s: the scenario sends no such requests", kind)
		}
	}

	for kind, results := range control {
		if len(results) < minVisitsOfKind {
			t.Errorf("%s: the scenario sends %d, want at least %d", kind, len(results), minVisitsOfKind)
		}
		if want := c.controlFails[kind]; !want.contains(results.failedPercent()) {
			t.Errorf("%s: round robin failed %v, want %v to %v%%", kind, results, want.low, want.high)
		}
	}

	return control
}

func wantNoHarm(t *testing.T, cluster simBalancer, got, control map[string]simResults) {
	t.Helper()

	for _, kind := range slices.Sorted(maps.Keys(control)) {
		t.Logf("%s: a %v failed %v, and round robin %v", kind, cluster, got[kind], control[kind])

		if len(got[kind]) < len(control[kind])*9/10 { // clients that wait for each response were held up
			t.Errorf("%s: clients sent %d through a %v, want about the %d of round robin",
				kind, len(got[kind]), cluster, len(control[kind]))
		}
		if got[kind].failedPercent() > control[kind].failedPercent()+maxHarmPoints {
			t.Errorf("%s: a %v failed %v, want at most %d points more than round robin's %v",
				kind, cluster, got[kind], maxHarmPoints, control[kind])
		}
	}
}

// slowDependencyCases have idle servers that wait for something else.
var slowDependencyCases = []harmCase{{
	// The API behind an asynchronous server slows from 0.15 to 1.5 s.
	name: "slow API",
	scenario: func(s *simulation) {
		slow := simTakesUnevenly(1500*time.Millisecond, 0.4)
		s.deploy("web", simTakes(150*time.Millisecond).during(simSeconds(10, 40), slow).withFiles())
		s.arrive("pages", 10, simSeconds(0, 40), simPage)
		s.arrive("files", 5, simSeconds(0, 40), simFile)
	},
}, {
	// WordPress has 150 workers for two pages a second and their files, and a plugin begins to wait for 2 s.
	name: "slow plugin",
	scenario: func(s *simulation) {
		php := simTakes(150*time.Millisecond).during(simSeconds(10, 70), simTakesUnevenly(2*time.Second, 0.4))
		s.deploy("web", php.withFiles().withWorkers(150))
		s.arrive("pages", 2, simSeconds(0, 70), simPage)
		s.arrive("files", 5, simSeconds(0, 70), simFile)
	},
}, {
	// A front end behind nginx calls its API through the same nginx, and the API stalls once for 3 s.
	name: "front end that calls back",
	scenario: func(s *simulation) {
		s.deploy("web", simForwards("ui", "/page").withPath("/api", simForwards("api", "/api")))
		s.deploy("ui", simForwards("web", "/api"))
		s.deploy("api", simTakes(150*time.Millisecond).stalled(simSeconds(10, 13)))
		s.arrive("pages", 8, simSeconds(0, 30), simPage)
	},
}, {
	// The health check asks the same database as the pages do, and that slows down for two containers at once.
	name: "slow health check",
	scenario: func(s *simulation) {
		app := simTakes(150*time.Millisecond).during(simSeconds(10, 40), simTakesUnevenly(3*time.Second, 0.2))
		s.deploy("web", app, app)
		s.configure("web", func(web *Service) { web.HealthPath, web.HealthTimeout = "/health", 5*time.Second })
		s.arrive("pages", 10, simSeconds(0, 40), simPage)
	},
}, {
	// A language model always takes 6 s, and freezes once for so long that its clients give up.
	name: "language model",
	scenario: func(s *simulation) {
		s.deploy("web", simTakesUnevenly(6*time.Second, 0.1).stalled(simSeconds(20, 40)))
		s.arrive("prompts", 5, simSeconds(0, 40), simPage)
		s.arrive("prompts afterwards", 5, simSeconds(40, 70), simPage)
	},
	controlFails: map[string]percentRange{"prompts": {25, 55}},
}, {
	// The database of three containers hangs for a minute, which their files do not need.
	name: "hung database",
	scenario: func(s *simulation) {
		app := simTakes(150 * time.Millisecond).stalled(simSeconds(10, 70)).withFiles()
		s.deploy("web", app, app, app)
		s.arrive("pages", 4, simSeconds(0, 70), simPage)
		s.arrive("files", 2, simSeconds(0, 70), simFile)
		s.arrive("pages afterwards", 10, simSeconds(70, 85), simPage)
	},
	controlFails: map[string]percentRange{"pages": {60, 85}},
}}

// busyServerCases have a real queue in their containers.
var busyServerCases = []harmCase{{
	// Fifty clients of an import each wait 3 s for their turn, beside a few visitors.
	name: "patient clients",
	scenario: func(s *simulation) {
		s.deploy("web", simFourWorkers())
		s.repeat("jobs", 50, simSeconds(5, 50), simJob)
		s.arrive("pages", 3, simSeconds(0, 50), simPage)
	},
}, {
	// Jobs of a second arrive twice as fast as they are done, and the last of them waits for 40 s.
	name: "batch",
	scenario: func(s *simulation) {
		s.deploy("web", simTakes(time.Second).withWorkers(4))
		s.arrive("jobs", 1, simSeconds(0, 10), simJob)
		s.arrive("jobs", 8, simSeconds(10, 50), simJob)
	},
}, {
	// nginx serves the files and calls gunicorn by name, which gets twice its capacity for 5 s.
	name: "short peak behind nginx",
	scenario: func(s *simulation) {
		s.deploy("web", simForwards("app", "/page").withFiles())
		s.deploy("app", simFourWorkers())
		s.arrive("pages", 0.6*simCapacity, simSeconds(0, 25), simPage)
		s.arrive("pages", 1.4*simCapacity, simSeconds(5, 10), simPage)
		s.arrive("files", 6, simSeconds(0, 25), simFile)
	},
}, {
	// In a peak, each page needs five pictures, whose names do not show that they are files.
	name: "whole pages in a peak",
	scenario: func(s *simulation) {
		s.deploy("web", simTakes(500*time.Millisecond).withWorkers(2).withFiles())
		s.arrive("visits", 2.5, simSeconds(0, 45), simWholePage("/static/picture"))
		s.arrive("visits", 4, simSeconds(10, 15), simWholePage("/static/picture"))
	},
}, {
	// Two workers run at 80%, and take as long for a path that does not exist as for a page.
	name: "little spare capacity",
	scenario: func(s *simulation) {
		s.deploy("web", simTakes(500*time.Millisecond).withWorkers(2))
		s.arrive("pages", 3.1, simSeconds(0, 90), simPage)
	},
}, {
	// Two containers accept connections while they load for 6 s.
	name: "slow start",
	scenario: func(s *simulation) {
		loading := simSeconds(0, 6)
		s.deploy("web", simFourWorkers().stalled(loading), simFourWorkers().stalled(loading))
		s.arrive("pages", simCapacity, simSeconds(0, 20), simPage)
	},
}, {
	// One of three containers runs on a machine that is four times slower.
	name: "unequal containers",
	scenario: func(s *simulation) {
		s.deploy("web", simFourWorkers(), simFourWorkers(), simTakes(800*time.Millisecond).withWorkers(4))
		s.arrive("pages", 12, simSeconds(0, 30), simPage)
	},
}, {
	// The workers are overloaded, but some pages come from a cache in front of them.
	name: "cached pages in an overload",
	scenario: func(s *simulation) {
		s.deploy("web", simTakes(time.Second).withWorkers(4).withPath("/cached", simTakes(2*time.Millisecond)))
		s.arrive("pages", 2, simSeconds(0, 70), simPage)
		s.arrive("pages", 5, simSeconds(10, 70), simPage)
		s.arrive("cached pages", 2, simSeconds(0, 70), simGet("/cached", simPatience))
	},
	controlFails: map[string]percentRange{"pages": {55, 90}},
}}

// longRequestCases have requests that are meant to last.
var longRequestCases = []harmCase{{
	// A hundred long polls are open, and the process pauses twice for 2 s to collect garbage.
	name: "long polls and pauses",
	scenario: func(s *simulation) {
		app := simTakes(150 * time.Millisecond).withPolls()
		s.deploy("web", app.stalled(simSeconds(8, 10)).stalled(simSeconds(24, 26)))
		s.repeat("polls", 100, simSeconds(0, 40), simPoll)
		s.arrive("pages", 8, simSeconds(0, 40), simPage)
	},
}, {
	// Most visitors go to another page before their long poll ends, on either of two containers.
	name: "abandoned long polls",
	scenario: func(s *simulation) {
		app := simTakes(20 * time.Millisecond).withPolls()
		s.deploy("web", app, app)
		s.arrive("abandoned polls", 5, simSeconds(0, 60), simGet("/poll", 12*time.Second))
		s.arrive("polls", 2, simSeconds(0, 60), simPoll)
		s.arrive("pages", 3, simSeconds(0, 60), simPage)
	},
	controlFails: map[string]percentRange{"abandoned polls": {100, 100}},
}, {
	// Forty downloads run beside pages whose times vary tenfold.
	name: "downloads and uneven pages",
	scenario: func(s *simulation) {
		s.deploy("web", simTakesUnevenly(400*time.Millisecond, 0.7).withDownloads())
		s.repeat("downloads", 40, simSeconds(0, 50), simDownload)
		s.arrive("pages", 8, simSeconds(0, 50), simPage)
	},
}, {
	// Phones take 15 s to upload a photo to two containers.
	name: "slow uploads",
	scenario: func(s *simulation) {
		upload := simCall{service: "web", path: "/photo", patience: time.Minute, post: true}
		upload.uploadTime = 15 * time.Second

		s.deploy("web", simFourWorkers(), simFourWorkers())
		s.arrive("uploads", 4, simSeconds(0, 35), upload.visit)
		s.arrive("pages", 6, simSeconds(0, 35), simPage)
	},
}}

// faultyServiceCases respond with errors.
var faultyServiceCases = []harmCase{{
	// One of two containers fails its pages at once, but serves its files.
	name: "broken container that serves files",
	scenario: func(s *simulation) {
		s.deploy("web", simHandler(simFails).withFiles(), simTakes(300*time.Millisecond).withFiles())
		s.arrive("pages", 5, simSeconds(0, 40), simPage)
		s.arrive("files", 40, simSeconds(0, 40), simFile)
	},
	controlFails: map[string]percentRange{"pages": {40, 60}},
}, {
	// The same container serves two pictures for each page, which count as its successes.
	name:         "broken container that serves files without extensions",
	scenario:     simOneFailsAmongPictures(2, simSeconds(0, 120)),
	controlFails: map[string]percentRange{"pages": {49, 51}},
}, {
	// With ten such pictures for each page, the container fails less than a tenth of its requests.
	name:         "broken container that serves many files without extensions",
	scenario:     simOneFailsAmongPictures(10, simSeconds(0, 30)),
	controlFails: map[string]percentRange{"pages": {49, 51}},
}, {
	// Two containers that resize pictures are both needed. A few pictures are corrupt, and a single page fails.
	name: "picture service with one failed page",
	scenario: func(s *simulation) {
		s.deploy("web", simResizer(simFails), simResizer(simFails))
		s.at(time.Second, func() { simPage(s.newClient(1)) })
		s.arrive("pictures", 7.3, simSeconds(0, 110), func(c *simClient) bool {
			if c.random.Float64() < 0.04 {
				return simGet("/corrupt.jpg", simPatience)(c)
			}
			return simGet("/photo.jpg", simPatience)(c)
		})
	},
	controlFails: map[string]percentRange{"pictures": {2, 6}},
}, {
	// One of two such containers fails its pages for 10 s. When it is well again, only pictures are requested.
	name: "picture service that has recovered",
	scenario: func(s *simulation) {
		pages := simTakes(10 * time.Millisecond)
		s.deploy("web", simResizer(pages.during(simSeconds(10, 20), simFails)), simResizer(pages))
		s.arrive("pages", 8, simSeconds(0, 20), simPage)
		s.arrive("pictures", 7, simSeconds(0, 100), simGet("/photo.jpg", simPatience))
	},
	controlFails: map[string]percentRange{"pages": {15, 35}},
}, {
	// One popular path fails on both containers, and neither could serve the pages alone.
	name: "broken path",
	scenario: func(s *simulation) {
		newContainer := func() simHandler {
			return simTakes(600*time.Millisecond).withWorkers(2).withPath("/broken", simFails)
		}

		s.deploy("web", newContainer(), newContainer())
		s.arrive("pages", 4.5, simSeconds(0, 50), simPage)
		s.arrive("broken pages", 10, simSeconds(10, 50), simGet("/broken", simPatience))
	},
	controlFails: map[string]percentRange{"broken pages": {100, 100}},
}, {
	// The database restarts, so four containers fail all pages for 10 s.
	name: "database restart",
	scenario: func(s *simulation) {
		newContainer := func() simHandler {
			return simTakes(400*time.Millisecond).withWorkers(2).during(simSeconds(5, 15), simFails)
		}

		s.deploy("web", newContainer(), newContainer(), newContainer(), newContainer())
		s.arrive("pages", 15, simSeconds(0, 15), simPage)
		s.arrive("pages afterwards", 15, simSeconds(15, 35), simPage)
	},
	controlFails: map[string]percentRange{"pages": {55, 80}},
}}

// The tests above check that skipping a container does no harm. The following test checks its benefit.

func TestBrokenContainerIsSkippedAlthoughItServesFiles(t *testing.T) {
	for _, c := range skippedContainerCases {
		t.Run(c.name, func(t *testing.T) {
			control := c.runControl(t)

			for _, cluster := range simClusters {
				got := simulate(t, cluster, c.scenario)

				wantNoHarm(t, cluster, got, control)
				for kind := range c.controlFails {
					wantOnlyTrialsFailed(t, cluster, kind, got[kind])
				}
			}
		})
	}
}

// wantOnlyTrialsFailed allows each node 20 s to find the container, and then two trial requests.
func wantOnlyTrialsFailed(t *testing.T, cluster simBalancer, kind string, results simResults) {
	t.Helper()

	late := results.begunIn(simSeconds(20, 40))
	if trials := 2 * int(cluster); len(late) < minVisitsOfKind || late.failed() > trials {
		t.Errorf("%s: after 20 s, a %v failed %v, want at most %d trial requests of at least %d requests",
			kind, cluster, late, trials, minVisitsOfKind)
	}
}

var skippedContainerCases = []harmCase{{
	// One of two containers fails its pages at once, and each page has three files.
	name:         "one of two",
	scenario:     simOneFailsItsPages(2),
	controlFails: map[string]percentRange{"pages": {40, 60}},
}, {
	// The same happens to one of four.
	name:         "one of four",
	scenario:     simOneFailsItsPages(4),
	controlFails: map[string]percentRange{"pages": {17, 33}},
}, {
	// A service has nothing but files, and one of its two containers has lost its disk.
	name: "only files",
	scenario: func(s *simulation) {
		s.deploy("web", simFails, simTakes(2*time.Millisecond))
		s.arrive("files", 10, simSeconds(0, 40), simFile)
	},
	controlFails: map[string]percentRange{"files": {49, 51}},
}}

// simOneFailsItsPages has that many containers, which all serve their files.
func simOneFailsItsPages(containers int) func(*simulation) {
	return func(s *simulation) {
		s.deploy("web", simHandler(simFails).withFiles())
		s.deploy("web", slices.Repeat([]simHandler{simTakes(300 * time.Millisecond).withFiles()}, containers-1)...)
		s.arrive("pages", 8, simSeconds(0, 40), simPage)
		s.arrive("files", 24, simSeconds(0, 40), simFile)
	}
}

// simOneFailsAmongPictures has two containers, of which one fails its pages. The names of each page's pictures do
// not show that they are files. A visit takes its turns at once, so with an even number of pictures the pages
// alternate between the containers, and chance has little part in how many fail.
func simOneFailsAmongPictures(pictures int, period simPeriod) func(*simulation) {
	return func(s *simulation) {
		s.deploy("web", simHandler(simFails).withFiles(), simTakes(300*time.Millisecond).withFiles())
		s.arrive("pages", 8, period, func(c *simClient) bool {
			for range pictures {
				client := c.fork()
				s.clients.Go(func() { s.record("pictures", client, simGet("/static/picture", simPatience)) })
				s.sleep(time.Microsecond)
			}
			return simPage(c)
		})
	}
}
