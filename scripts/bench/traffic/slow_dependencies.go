package main

import (
	"context"
	"fmt"
	"time"

	"orch/scripts/bench/load/arrivals"
)

// These Compose projects in apps/ never run out of workers. They serve files at once, but every page, also a
// missing one, waits for a dependency.
const (
	// frontend is an asynchronous server whose API takes about 0.15 s. The file "slow" in /dev/shm makes that
	// 1.5 s, and "stalled" holds the API until it is removed. With callOwnAPI, the API is the server's own /api,
	// which it calls by its name, or at the address in the file "proxy".
	frontend = "frontend"
	// wordPress is Debian's WordPress with Apache, MariaDB and a plain theme. The file "slow" makes a plugin wait
	// about 2 s.
	wordPress = "wordpress"
)

const (
	callOwnAPI = "--call-own-api"
	// calmTime is how long a proxy sees the service at its usual speed.
	calmTime = 10 * time.Second
	// stallTime is how long the API stalls.
	stallTime = 3 * time.Second
)

// slowDependencyCase slows down a service that has no queue, so that a proxy can only do harm by holding back
// requests. The rates are in requests per second.
func slowDependencyCase(name, server string, pageRate, fileRate float64, fault action) benchCase {
	rate := pageRate + fileRate
	return benchCase{
		name: name, kind: slowDependency, servers: []string{server}, replicas: 1, oneNodeOnly: true,
		fileShare: fileRate / rate, during: afterCalmTime(fault),
		phases: []phase{{unscored, rate, calmTime}, {scored, rate, 45 * time.Second}},
	}
}

// callsItselfCase shows whether pages occupy all the slots that their own calls need.
func callsItselfCase() benchCase {
	c := slowDependencyCase("stalled-own-api", frontend, 8, 0, runInContainer(
		fmt.Sprintf("touch /dev/shm/stalled; sleep %.0f; rm /dev/shm/stalled", stallTime.Seconds())))
	c.serverFlags = callOwnAPI
	return c
}

func afterCalmTime(fault action) action {
	return func(ctx context.Context, t *trial) error {
		arrivals.SleepUntil(ctx, t.start, calmTime)
		return fault(ctx, t)
	}
}
