package main

import (
	"slices"
	"time"
)

// benchCase is a project, and what is done with it.
type benchCase struct {
	name  string
	size  int    // the usual one
	large int    // if it is not ten times that
	unit  string // of the size
	shape func(*trial) error
	steps []step

	onProcesses bool // it runs on the process engine, and so without Compose
	onlySmall   bool
}

// step is a row of the table. A step without a name only prepares the later ones.
type step struct {
	name          string
	orch, compose action // compose is nil if Compose has no such command
	target        target

	// first and rest are the versions to write into the project before the step: that of the first service, and
	// that of all others. The first and the last service must serve theirs afterwards.
	first, rest  string
	underTraffic bool
	onlyReads    bool
}

var (
	half  = target{ratio: 0.5}
	same  = target{ratio: 1}
	twice = target{ratio: 2}

	apply = command("apply --yes")
	up    = command("up --detach --wait")

	firstApply  = step{name: "first-apply", orch: apply, compose: up, target: same, first: "1", rest: "1"}
	unchanged   = read("unchanged-apply", apply, up)
	updateOne   = update("update-one", "2", "1")
	updateEvery = update("update-every", "3", "3")
	rollback    = step{name: "rollback", orch: command("rollback --yes"), compose: up, target: same,
		first: "2", rest: "1", underTraffic: true}
	restart = step{name: "restart", orch: command("restart"), compose: command("restart"), target: twice,
		underTraffic: true}
	stop  = step{name: "stop", orch: command("stop"), compose: command("stop"), target: same}
	start = step{name: "start", orch: command("start"), compose: command("start"), target: same}
	down  = step{name: "down", orch: command("down --yes"), compose: command("down"), target: same}

	runOnce = step{name: "run", orch: command("run s0 -- true"), compose: command("run --rm -T s0 true")}
	deploy  = step{orch: apply, compose: up, first: "1", rest: "1"}
	fillLog = step{orch: printLines, compose: printLines}
	idle    = step{name: "idle", orch: stayIdle, target: target{coreShare: 0.05}}

	changes   = []step{firstApply, unchanged, updateOne, updateEvery, rollback}
	lifecycle = []step{restart, stop, start, down}
	reads     = []step{
		read("ps", command("ps"), command("ps")),
		read("status", command("status"), command("ps")),
		read("exec", command("exec -T s0 -- APP true"), command("exec -T s0 APP true")),
		read("logs", command("logs -n 100"), command("logs --tail 100")),
		read("history", command("history"), nil),
	}
	requests = []step{
		read("api-ps", getFromAPI("/v1/ps"), nil),
		read("api-status", getFromAPI("/v1/status"), nil),
		read("api-overview", getFromAPI("/v1/overview"), nil), // what the dashboard polls
		read("api-history", getFromAPI("/v1/projects/PROJECT/deployments"), nil),
		read("dashboard-snapshot", getFromDashboard("/api/snapshot"), nil),
		read("dashboard-history", getFromDashboard("/api/v1/projects/PROJECT/deployments"), nil),
		read("dashboard-traffic", getFromDashboard("/api/v1/projects/PROJECT/traffic"), nil),
	}
	updateFile = step{name: "update-file", orch: apply, compose: command("up --detach --wait --force-recreate"),
		target: twice, first: "2", rest: "2", underTraffic: true}
	mountSteps = []step{firstApply, unchanged, updateFile}
)

// allCases ends with the longest cases, so that a run that is cut short has most rows.
var allCases = []benchCase{
	{name: "flat", size: 2, unit: "services", shape: flat, steps: slices.Concat(changes, reads, []step{runOnce, idle}, lifecycle)},
	{name: "many", size: 20, unit: "services", shape: flat, onProcesses: true,
		steps: slices.Concat(changes, reads, requests, []step{idle}, lifecycle)},
	{name: "defaults", size: 3, unit: "chained services", shape: chainWithDefaults, onlySmall: true, steps: []step{
		firstApply.waiting(10 * time.Second), updateOne.waiting(10 * time.Second), updateEvery.waiting(10 * time.Second),
		rollback, restart.waiting(2 * time.Second), stop, start.waiting(2 * time.Second),
	}},
	{name: "mount", size: 100, large: 10_000, unit: "files", shape: wideMount, steps: mountSteps},
	{name: "logs", size: 10_000, unit: "lines", shape: single, steps: []step{
		deploy, fillLog,
		read("tail", command("logs -n 100 s0"), command("logs --tail 100 s0")),
		read("all", readWholeLog("logs -n all s0"), readWholeLog("logs s0")),
	}},
	{name: "follow", size: 100_000, unit: "lines", shape: single, steps: []step{
		deploy, {name: "logs-f", orch: followLog, compose: followLog, target: same},
	}},
	{name: "registry", size: 1, unit: "services", shape: fromRegistry, steps: []step{firstApply, unchanged}},

	// These four shapes show whether a gain holds beyond the cases that it was made for.
	{name: "graph", size: 7, unit: "services", shape: randomGraph, onProcesses: true,
		steps: slices.Concat([]step{firstApply, unchanged, idle}, lifecycle)},
	{name: "variables", size: 90, unit: "variables", shape: manyVariables, steps: []step{firstApply, unchanged}},
	{name: "deep", size: 170, unit: "files", shape: deepMount, steps: mountSteps},
	{name: "fan-in", size: 2, unit: "dependencies", shape: fanIn, steps: []step{firstApply, unchanged, down}},

	{name: "replicas", size: 2, unit: "replicas", shape: replicas, steps: []step{firstApply, updateOne}},
	{name: "chain", size: 2, unit: "services", shape: chain, steps: slices.Concat(changes, lifecycle)},
}

func update(name, first, rest string) step {
	return step{name: name, orch: apply, compose: up, target: twice, first: first, rest: rest, underTraffic: true}
}

func read(name string, orch, compose action) step {
	return step{name: name, orch: orch, compose: compose, target: half, onlyReads: true}
}

// waiting returns the step with a target that allows for the one wait of the default settings.
func (s step) waiting(wait time.Duration) step {
	s.target.wait = wait
	return s
}
