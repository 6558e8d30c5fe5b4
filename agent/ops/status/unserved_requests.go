package status

import (
	"fmt"

	"orch/agent/api/stats"
	"orch/fsm"
)

// concentratedShare is the share of the unserved requests from which an alert names their container.
const concentratedShare = 0.8

// unservedRequests are the requests of a service that failed, or whose clients gave up waiting.
type unservedRequests struct {
	stats.RecentProblems
	byContainer map[int]uint64
	what        string // what happened to them
	flag        string // of 'orchctl requests', to list most of them

	mostlyWaited bool // most were given up, or timed out
}

// sumUnserved adds the abandoned requests of all nodes to the failed requests.
//
// Clients also leave long polls that work, as when a tab is closed. So each long poll that a container has
// answered excuses one abandoned request of that container. A container that hangs answers none.
func sumUnserved(failed stats.RecentProblems, nodes []stats.RecentOutcomes) unservedRequests {
	containers := map[int]stats.ContainerOutcomes{}
	var abandoned []stats.RecentProblems
	var timedOut uint64
	for _, node := range nodes {
		abandoned = append(abandoned, node.Abandoned)
		timedOut += node.TimedOut
		for number, c := range node.Containers {
			containers[number] = containers[number].Plus(c)
		}
	}

	u := unservedRequests{RecentProblems: failed, byContainer: map[int]uint64{}, what: "failed", flag: "--failed"}
	var givenUp uint64
	for number, c := range containers {
		unexcused := c.Abandoned - min(c.LongPolls, c.Abandoned)
		u.byContainer[number] = c.Failed + unexcused
		givenUp += unexcused
	}

	u.mostlyWaited = givenUp+timedOut > (givenUp+failed.Count)/2
	if givenUp == 0 {
		return u
	}

	u.Count += givenUp
	u.what = "were given up after 10s or more"
	if failed.Count > 0 {
		u.what = "failed or " + u.what
	}
	if givenUp > failed.Count {
		u.Since, u.flag = sumProblems(abandoned).Since, "--slow"
	}
	return u
}

// describeContainer names the container that had nearly all of the requests, if the service has several.
func (u unservedRequests) describeContainer(sv fsm.Service) string {
	if sv.Decision.Desired < 2 {
		return ""
	}

	for number, count := range u.byContainer {
		if number != 0 && float64(count) >= concentratedShare*float64(u.Count) {
			return fmt.Sprintf(", %d of them on %s/%d", min(count, u.Count), sv.Name, number)
		}
	}
	return ""
}
