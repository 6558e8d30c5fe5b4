package main

import (
	"context"
	"slices"
	"time"
)

// benchCase is a service, its traffic, and what goes wrong meanwhile.
type benchCase struct {
	name    string
	kind    caseKind
	servers []string

	replicas    int
	workers     int // of each container
	serverFlags string
	hasVolume   bool
	check       healthCheck
	closesConns bool // the server drops kept connections, so HAProxy is told to keep none
	maxInFlight int
	haproxy     []string // lines that tune HAProxy for this case
	skipped     []string // proxies for which the case would repeat another, or mean nothing

	policy        scalingPolicy
	requestTarget int // of the original rule

	phases        []phase
	source        string        // of the phases, if they replay a trace
	postShare     float64       // of the requests are POSTs
	fileShare     float64       // of the requests are for a static file
	databaseShare float64       // of the requests need the database
	work          time.Duration // how long a request occupies a worker
	slowShare     float64       // of the requests take slowWork instead, and are not scored
	oneNodeOnly   bool          // all requests go to the node of the first container

	before action // ends before the traffic starts
	during action // runs beside the traffic
}

// caseKind says what disturbs the service. Cases of different kinds never run side by side.
type caseKind int

const (
	badTraffic caseKind = iota
	wholeVisits
	slowDependency
	rollingUpdate
	databaseOutage
	autoscaling
)

// action does something to a running trial. Its context lasts until the traffic has ended.
// An error means that the benchmark is broken; a proxy's failure belongs in the trial's notes.
type action func(context.Context, *trial) error

// phase is a period with a constant mean rate of requests per second.
type phase struct {
	kind   phaseKind
	rate   float64
	length time.Duration
}

type phaseKind int

const (
	unscored phaseKind = iota
	scored             // every case has one, or several in a row
	recovery           // measures the time until the service is normal
)

const (
	slowWork       = 3 * time.Second
	slowClientTime = 25 * time.Second
	// overloadOnset is not scored. By its end, the wait in an unlimited queue exceeds the client's timeout.
	overloadOnset = 30 * time.Second
	// leadTime is how long the traffic runs before an update or an outage.
	leadTime = 3 * time.Second
	// connectTimeout limits Django's wait for its database. By default it has no limit, so all its threads can hang.
	connectTimeout = "--env PGCONNECT_TIMEOUT=2"
)

// checkServers run the overloads that test the health rules: a server that is reached directly, and one behind nginx.
var checkServers = []string{"gunicorn", "php"}

// allCases are ordered so that neighbours, which run side by side, take about equally long.
var allCases = []benchCase{
	{
		name: "slow-requests", servers: allServers, replicas: 6, workers: 2, check: pathCheck,
		work: 50 * time.Millisecond, slowShare: 0.02, haproxy: []string{"default-server maxconn 1"},
		phases: []phase{{scored, 66, 50 * time.Second}},
	},
	badContainerCase("failing", pathCheck, "retry-on conn-failure empty-response 500"),
	// Workers that hang would fail an HTTP check, but the container must pass its check.
	badContainerCase("hanging", noCheck, "timeout server 5s", "retry-on conn-failure empty-response response-timeout"),
	badContainerCase("slow", pathCheck, "default-server maxconn 1"),
	{
		// The limits are those of a node, so the sockets and the pages must meet on one.
		name: "websockets", servers: []string{"node"}, replicas: 1, workers: 4, oneNodeOnly: true,
		work: 50 * time.Millisecond, before: openWebSockets(1024),
		skipped: []string{nginx}, // by default, it forwards no WebSockets
		phases:  []phase{{scored, 10, 20 * time.Second}},
	},
	slowClientsCase("uploads", workerServers, uploadSlowly(3, slowClientTime)),
	slowClientsCase("downloads", []string{"gunicorn", uwsgi}, downloadSlowly(3)),
	{
		// Puma's threads stay with kept connections, and uWSGI closes them without saying so.
		name: "half-load", servers: workerServers, replicas: 2, workers: 3, postShare: 0.5, work: 50 * time.Millisecond,
		phases: []phase{{scored, 60, 25 * time.Second}},
	},
	{
		// The same above the rate from which orch keeps connections.
		name: "busy", servers: []string{"puma", uwsgi}, replicas: 1, workers: 3, oneNodeOnly: true,
		postShare: 0.5, work: 4 * time.Millisecond,
		phases: []phase{{scored, 250, 25 * time.Second}},
	},
	{
		// No proxy may retry a POST whose worker drops its connection as it restarts.
		name: "recycling", servers: []string{"gunicorn"}, replicas: 2, workers: 2, closesConns: true,
		serverFlags: "--threads 4 --max-requests 50 --max-requests-jitter 10",
		postShare:   1, work: 30 * time.Millisecond,
		phases: []phase{{scored, 25, 30 * time.Second}},
	},
	peakCase(),
	withLimit(peakCase()),
	overloadCase("overload-no-check", allServers, noCheck),
	withLimit(overloadCase("overload-no-check", allServers, noCheck)),
	overloadCase("overload-curl", checkServers, curlCheck),
	withLimit(overloadCase("overload-curl", checkServers, curlCheck)),
	overloadCase("overload-path", checkServers, pathCheck),
	withLimit(overloadCase("overload-path", checkServers, pathCheck)),
	visitsCase(),
	withLimit(visitsCase()),
	crawlerCase(),
	withLimit(crawlerCase()),
	slowDependencyCase("slow-api", frontend, 10, 10, injectFault("slow")),
	slowDependencyCase("slow-plugin", wordPress, 2, 5, injectFault("slow")),
	callsItselfCase(),
	{
		name: "update", kind: rollingUpdate, servers: allServers, replicas: 3, workers: 8,
		work: 100 * time.Millisecond, postShare: 0.5, during: updateService,
		phases: []phase{{scored, 25, time.Minute}},
	},
	outageCase("db-away-2s", stopDatabase, 2*time.Second, ""),
	outageCase("db-away-60s", stopDatabase, time.Minute, ""),
	withVolume(outageCase("db-away-volume", stopDatabase, time.Minute, "")),
	outageCase("db-away-timeout", stopDatabase, time.Minute, connectTimeout),
	// A longer freeze would fill PostgreSQL's listen queue, and orch would then find it unresponsive.
	outageCase("db-frozen-40s", freezeDatabase, 40*time.Second, ""),
	outageCase("db-frozen-timeout", freezeDatabase, 40*time.Second, connectTimeout),
	withLimit(riseCase(byWorkers)),
	riseCase(originalRule),
	riseCase(byWorkers),
	riseCase(fixedCount),
}

// badContainerCase gives one of four containers a fault, and the proxy 10 s to notice it.
func badContainerCase(fault string, check healthCheck, haproxy ...string) benchCase {
	return benchCase{
		name: "one-" + fault, servers: allServers, replicas: 4, workers: 4, check: check, haproxy: haproxy,
		work: 100 * time.Millisecond, before: injectFault(fault),
		phases: []phase{{unscored, 40, 10 * time.Second}, {scored, 40, 35 * time.Second}},
	}
}

// overloadCase sends 1.5 times the capacity, and then half of it. With a limit of twice the workers, three nodes
// keep six requests in a container for each worker, so the median is at least six times the work.
func overloadCase(name string, servers []string, check healthCheck) benchCase {
	c := benchCase{
		name: name, servers: servers, replicas: 2, workers: 2, check: check, work: 100 * time.Millisecond,
		haproxy: []string{"default-server maxconn 1", "timeout queue 500ms"},
		phases:  []phase{{unscored, 60, overloadOnset}, {scored, 60, 30 * time.Second}, {recovery, 20, 25 * time.Second}},
	}
	if check != noCheck {
		c.skipped = []string{nginx, haproxy} // they do not run orch's checks
		c.phases[1].length = time.Minute     // to outlast three checks and health.silence
	}
	return c
}

// peakCase interrupts half of the capacity with twice the capacity for 5 s. Every client can be served in time.
func peakCase() benchCase {
	c := overloadCase("peak-5s", []string{"gunicorn"}, noCheck)
	c.phases = []phase{{unscored, 20, 5 * time.Second}, {scored, 80, 5 * time.Second}, {scored, 20, 15 * time.Second}}
	return c
}

// withLimit repeats a case with the max_in_flight that orch suggests.
func withLimit(c benchCase) benchCase {
	c.name += "-limit"
	c.maxInFlight = 2 * c.workers
	c.skipped = []string{lastRelease, nginx, haproxy}
	return c
}

// slowClientsCase scores pages beside as many slow clients as there are workers.
func slowClientsCase(name string, servers []string, clients action) benchCase {
	return benchCase{
		name: name, servers: servers, replicas: 1, workers: 3, work: 50 * time.Millisecond, during: clients,
		phases: []phase{{scored, 5, slowClientTime}},
	}
}

// outageCase interrupts the database of an application whose check needs it, and most of whose pages do not.
func outageCase(name string, fault databaseFault, length time.Duration, serverFlags string) benchCase {
	return benchCase{
		name: name, kind: databaseOutage, servers: []string{django}, replicas: 3, workers: 16, check: pathCheck,
		serverFlags: serverFlags, work: 50 * time.Millisecond, postShare: 0.2, databaseShare: 0.2,
		during: interruptDatabase(fault, length),
		phases: []phase{{scored, 20, leadTime + length + recoveryTime}},
	}
}

// withVolume runs a case on a single container with a volume, which can have no stand-in.
func withVolume(c benchCase) benchCase {
	c.replicas = 1
	c.hasVolume = true
	return c
}

// runsBehind reports whether a proxy takes part.
func (c benchCase) runsBehind(proxy string) bool {
	if slices.Contains(c.skipped, proxy) {
		return false
	}

	switch c.kind {
	case autoscaling: // these cases compare policies
		return proxy == workingTree
	case rollingUpdate, databaseOutage: // a peer neither updates nor replaces containers
		return !isPeer(proxy)
	}

	return true
}

func (c benchCase) peakRate() (rate float64) {
	for _, p := range c.phases {
		rate = max(rate, p.rate)
	}
	return rate
}

// capacity returns how many requests per second the workers can serve.
func (c benchCase) capacity() float64 {
	return float64(c.replicas*c.workers) / c.work.Seconds()
}
