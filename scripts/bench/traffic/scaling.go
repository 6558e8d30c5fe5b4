package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"orch/scripts/bench/load/arrivals"
)

const (
	minReplicas = 2
	maxReplicas = 12
	// loadingTime is how long the application of a scaling case takes to start.
	loadingTime = 5 * time.Second
	// originalWindow is the default window of the original rule, and its cooldown.
	// That much traffic precedes the scored phase.
	originalWindow = 2 * time.Minute
	// shortLead precedes a rise under scale.workers, which needs no full window.
	shortLead = 30 * time.Second
	// riseTarget is 70% of the requests that a container of the rise can serve in originalWindow.
	riseTarget = 3360
)

// scalingPolicy decides the number of containers.
type scalingPolicy string

const (
	byWorkers    scalingPolicy = "workers"
	originalRule scalingPolicy = "original"
	fixedCount   scalingPolicy = "fixed"
)

var allPolicies = []scalingPolicy{byWorkers, originalRule, fixedCount}

// riseCase raises the traffic tenfold at once, to what five containers can just serve.
// Two rises run side by side. Their leads differ, so that containers start while the other rise is still quiet.
func riseCase(policy scalingPolicy) benchCase {
	c := benchCase{
		name: "rise-" + string(policy), kind: autoscaling, servers: []string{"gunicorn"}, check: pathCheck,
		replicas: minReplicas, workers: 4, work: 100 * time.Millisecond, policy: policy, requestTarget: riseTarget,
	}

	lead := shortLead
	switch policy {
	case originalRule:
		lead = originalWindow
	case fixedCount:
		lead = 2 * shortLead
		c.replicas = 6
	}

	c.phases = []phase{{unscored, 20, lead}, {scored, 200, 150 * time.Second}}
	return c
}

// scaleKeys returns the value of scale in x-orch.
func (c benchCase) scaleKeys() object {
	switch c.policy {
	case byWorkers:
		return object{"min": minReplicas, "max": maxReplicas, "workers": c.workers}
	case originalRule:
		return object{"min": minReplicas, "max": maxReplicas, "requests_per_container": c.requestTarget, "count": "all"}
	}
	return object{"min": c.replicas, "max": c.replicas}
}

func (c benchCase) describePolicy() string {
	switch c.policy {
	case byWorkers:
		return fmt.Sprint("workers: ", c.workers)
	case originalRule:
		return fmt.Sprint("requests_per_container: ", c.requestTarget)
	}
	return fmt.Sprint("replicas: ", c.replicas)
}

// holdReplicas scales the service by hand. A replay begins in the middle of a day: with too few containers,
// its first seconds would be a rise that the trace does not have.
func holdReplicas(count int) action {
	return func(ctx context.Context, t *trial) error {
		ctx, cancel := context.WithTimeout(ctx, setupTimeout)
		defer cancel()

		if _, err := t.cluster.Nodes[0].Ctl(ctx, "scale", t.service(), strconv.Itoa(count)); err != nil {
			return err
		}

		t.replicas = count
		return t.waitHealthy(ctx)
	}
}

// resumeAutoscaling ends holdReplicas as the scored phase begins.
func resumeAutoscaling(ctx context.Context, t *trial) error {
	period, _ := findPhase(t.phases, scored)
	arrivals.SleepUntil(ctx, t.start, period.from)

	_, err := t.cluster.Nodes[0].Ctl(ctx, "scale", t.service(), "auto")
	return err
}
