package proxy

import (
	"math"
	"net/http"
	"path"
	"sync"
	"sync/atomic"
	"time"
)

// This file has the parts from which scenarios build their applications and their visitors.

// simHandler is the application in a container. It returns when the response header is ready.
type simHandler func(simRequest) simResponse

// simRequest is a request as its container sees it. Its client can call other services.
type simRequest struct {
	*simClient
	path string
}

type simResponse struct {
	status   int
	bodyTime time.Duration // from the header to the end of the body
}

// simVary returns a log-normal time with that median. With a spread of 0.2, most times are within 40% of it.
func simVary(c *simClient, median time.Duration, spread float64) time.Duration {
	return time.Duration(float64(median) * math.Exp(spread*c.random.NormFloat64()))
}

// simTakes answers every path after about that time, and any number of requests at once.
func simTakes(median time.Duration) simHandler { return simTakesUnevenly(median, 0.2) }

func simTakesUnevenly(median time.Duration, spread float64) simHandler {
	return func(r simRequest) simResponse {
		r.sim.sleep(simVary(r.simClient, median, spread))
		return simResponse{status: http.StatusOK}
	}
}

// simFails answers with 500 at once.
func simFails(simRequest) simResponse { return simResponse{status: http.StatusInternalServerError} }

// simForwards answers with the status of a call to a service.
func simForwards(service, path string) simHandler {
	return func(r simRequest) simResponse {
		return simResponse{status: r.send(simCall{service: service, path: path, patience: time.Minute})}
	}
}

// withWorkers serves that many requests at once, and the others in order of arrival.
func (h simHandler) withWorkers(count int) simHandler {
	busy := make(chan struct{}, count)
	return func(r simRequest) simResponse {
		busy <- struct{}{}
		defer func() { <-busy }()
		return h(r)
	}
}

// withPath leaves one path to another handler.
func (h simHandler) withPath(path string, other simHandler) simHandler {
	return func(r simRequest) simResponse {
		if r.path == path {
			return other(r)
		}
		return h(r)
	}
}

// withFiles serves everything under /static/ at once.
func (h simHandler) withFiles() simHandler {
	return func(r simRequest) simResponse {
		if path.Dir(r.path) == "/static" {
			return simTakes(2 * time.Millisecond)(r)
		}
		return h(r)
	}
}

// withPolls answers /poll after 25 s.
func (h simHandler) withPolls() simHandler {
	return h.withPath("/poll", simTakesUnevenly(25*time.Second, 0))
}

// withDownloads answers /download at once, with a body that takes 20 s.
func (h simHandler) withDownloads() simHandler {
	return h.withPath("/download", func(simRequest) simResponse {
		return simResponse{status: http.StatusOK, bodyTime: 20 * time.Second}
	})
}

// during leaves the requests that begin in a period to another handler.
func (h simHandler) during(period simPeriod, other simHandler) simHandler {
	return func(r simRequest) simResponse {
		if period.contains(r.sim.now()) {
			return other(r)
		}
		return h(r)
	}
}

// stalled makes the requests that begin in a period wait for its end.
func (h simHandler) stalled(period simPeriod) simHandler {
	return h.during(period, func(r simRequest) simResponse {
		r.sim.sleep(period.to - r.sim.now())
		return h(r)
	})
}

// simFourWorkers is a server like gunicorn, with a capacity of simCapacity.
func simFourWorkers() simHandler { return simTakes(200 * time.Millisecond).withWorkers(4) }

// simCapacity is in requests a second. The mean time of a request is 2% above its median.
const simCapacity = 4 / 0.204

// simPatience is how long a person waits for a page.
const simPatience = 10 * time.Second

// simGet requests a path of the service "web".
func simGet(path string, patience time.Duration) simVisit {
	return simCall{service: "web", path: path, patience: patience}.visit
}

// The most common visits.
var (
	simPage     = simGet("/page", simPatience)
	simFile     = simGet("/static/site.css", simPatience)
	simPoll     = simGet("/poll", time.Minute)
	simDownload = simGet("/download", time.Minute)
	simJob      = simCall{service: "web", path: "/job", patience: 5 * time.Minute, post: true}.visit
)

// simWholePage loads a page and then five files at once, all within simPatience.
func simWholePage(filePath string) simVisit {
	return func(c *simClient) bool {
		deadline := c.sim.now() + simPatience
		if !simPage(c) {
			return false
		}

		var files sync.WaitGroup
		var missing atomic.Bool
		for range 5 {
			client := c.fork()
			files.Go(func() {
				if !simGet(filePath, deadline-c.sim.now())(client) {
					missing.Store(true)
				}
			})
		}
		files.Wait()

		return !missing.Load()
	}
}

// simResizer resizes five pictures a second, and leaves /page to another handler.
func simResizer(pages simHandler) simHandler {
	return simTakes(400*time.Millisecond).withWorkers(2).withPath("/corrupt.jpg", simFails).withPath("/page", pages)
}
