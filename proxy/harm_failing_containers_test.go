package proxy

import (
	"slices"
	"testing"
	"time"
)

// These tests check the benefit of skipping a container that fails. harm_test.go checks that it does no harm.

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
