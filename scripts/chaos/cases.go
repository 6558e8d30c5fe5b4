package chaos

import (
	"math/rand/v2"
	"slices"
	"time"
)

// Bounds of healing, beside other work on two cores. What a run has taken is in its table.
const (
	short = 2 * time.Minute // a container, or a daemon
	long  = 4 * time.Minute // a machine that boots, or a roll-out
)

// Cases are all there are, those of the leader first.
func Cases() []Case {
	return slices.Concat(ofLeaders(), ofFollowers(), ofNetworks(), ofDisks(), ofClocks(), ofContainers(), ofLoads(), ofOperators())
}

func ofLeaders() []Case {
	return []Case{
		{"leader-killed", daemonKilled.Name, short, once(Leader, daemonKilled, 0), []promise{anotherLeads, answers, samePorts}},
		{"leader-lost", machineKilled.Name, long, once(Leader, machineKilled, 20*time.Second), []promise{anotherLeads, meanwhile}},
		{"leader-frozen", machineFrozen.Name + " for 10 s", long, once(Leader, machineFrozen, 10*time.Second), []promise{anotherLeads}},
		{"leader-cut-off", cutOff.Name + ", also from clients", long, once(Leader, cutOff, 15*time.Second), []promise{anotherLeads}},
		{"leader-alone", cutFromAll.Name + ", but not from clients", long, once(Leader, cutFromAll, 15*time.Second), []promise{anotherLeads, answers}},
		{"leader-deaf", deaf.Name, long, once(Leader, deaf, 15*time.Second), []promise{answers}},
		{"leader-mute", mute.Name, long, once(Leader, mute, 15*time.Second), []promise{answers}},
		{"leader-without-raft", withoutRaft.Name, long, once(Leader, withoutRaft, 15*time.Second), []promise{anotherLeads, answers}},
		{"leader-without-gossip", withoutTalk.Name, long, once(Leader, withoutTalk, 15*time.Second), []promise{answers, untouched}},
		{"leader-without-containers", withoutContainers.Name, long, once(Leader, withoutContainers, 20*time.Second), []promise{answers, untouched}},
		{"leadership-moves", moved.Name + " each second for a minute", short, again(60, time.Second, Leader, moved, 0), []promise{answers, untouched}},
		{"leaders-killed", daemonKilled.Name + " five times, each time on the new leader", long, again(5, 3*time.Second, Leader, daemonKilled, 0), []promise{anotherLeads, answers}},
		{"leader-replaced", daemonReplaced.Name, short, once(Leader, daemonReplaced, 0), []promise{answers, untouched}},
		{"leader-killed-in-roll-out", daemonKilled.Name + " in the middle of a roll-out", long, during(rolledOut, Step{At: time.Second, On: Leader, Fault: daemonKilled}), nil},
		{"leader-killed-in-scale-up", "three containers become nine, and " + daemonKilled.Name, long, during(scaledUp, Step{At: 200 * time.Millisecond, On: Leader, Fault: daemonKilled}, Step{At: 15 * time.Second, On: Leader, Fault: scaledOwn}), []promise{samePorts}},
		{"leader-killed-in-window", scaledByLoad.Name + ", and " + daemonKilled.Name, short, inWindow(Step{15 * time.Second, Leader, daemonKilled, 0}), []promise{anotherLeads, answers}},
		{"leader-killed-in-drain", "a node is drained, and " + daemonKilled.Name, long, func(r *rand.Rand) []Step {
			at := soon(r)
			return []Step{{at, Follower, drained, 15 * time.Second}, {at + time.Duration(r.Int64N(int64(time.Second))), Leader, daemonKilled, 0}}
		}, nil},
		{"leader-killed-in-join", "a node leaves and joins again, and " + daemonKilled.Name, long, func(r *rand.Rand) []Step {
			at := soon(r)
			return []Step{{at, Follower, departed, 15 * time.Second}, {at + 6*time.Second + time.Duration(r.Int64N(int64(6*time.Second))), Leader, daemonKilled, 0}}
		}, nil},
		{"leader-killed-in-push", pushed.Name + " to all nodes, and " + daemonKilled.Name, long, during(pushed, Step{On: Leader, Fault: daemonKilled}, Step{At: 5 * time.Second, On: Other, Fault: wellTyped}), []promise{answers}},
		{"leader-killed-in-renewal", renewed.Name + ", and " + daemonKilled.Name, long, during(renewed, Step{On: Leader, Fault: daemonKilled}, Step{At: 5 * time.Second, On: Other, Fault: wellTyped}), []promise{answers}},
	}
}

func ofFollowers() []Case {
	return []Case{
		{"follower-killed", daemonKilled.Name, short, once(Follower, daemonKilled, 0), []promise{answers, samePorts}},
		{"follower-lost", machineKilled.Name, long, once(Follower, machineKilled, 20*time.Second), []promise{meanwhile}},
		{"follower-stopped", daemonStopped.Name + " for 20 s", long, once(Follower, daemonStopped, 20*time.Second), nil},
		{"follower-never-up", daemonKilled.Name + " each time that it is back", short, again(8, 2500*time.Millisecond, Follower, daemonKilled, 0), []promise{answers}},
		{"follower-wiped", diskWiped.Name + "; the node is removed and joins again", long, once(Follower, diskWiped, 10*time.Second), nil},
		{"follower-far-behind", leftBehind.Name, long, once(Follower, leftBehind, 20*time.Second), nil},
		{"quorum-lost", "both followers are without power for 15 s", long, func(r *rand.Rand) []Step {
			at := soon(r)
			return []Step{{at, Follower, machineKilled, 15 * time.Second}, {at, Other, machineKilled, 15 * time.Second}}
		}, nil},
	}
}

func ofNetworks() []Case {
	return []Case{
		{"link-cut", linkCut.Name, long, once(Follower, linkCut, 15*time.Second), []promise{answers}},
		{"link-flaps", linkCut.Name + ", every other second", long, again(10, 2*time.Second, Follower, linkCut, time.Second), []promise{answers}},
		{"every-link", "each of the three links is cut in turn", long, inTurn(8*time.Second, linkCut), []promise{answers}},
		{"every-direction", "each direction of each link is cut in turn", long, inTurn(6*time.Second, deafToNext, deafToLast), []promise{answers}},
		{"follower-alone", cutFromAll.Name + ", but not from clients", long, once(Follower, cutFromAll, 15*time.Second), []promise{answers}},
		{"all-alone", "every machine is cut off from the others", long, once(Everyone, cutFromAll, 10*time.Second), []promise{answers}},
		{"all-alone-in-window", scaledByLoad.Name + ", and every machine is cut off for 20 s", long, inWindow(Step{5 * time.Second, Everyone, cutFromAll, 20 * time.Second}), []promise{answers}},
		{"packets-lost", lossy.Name + " on every link", short, once(Everyone, lossy, 20*time.Second), []promise{answers, untouched}},
		{"packets-late", delayed.Name + " on every link", short, once(Everyone, delayed, 30*time.Second), []promise{answers, untouched}},
		{"registry-dead", registryDead.Name + "; a container is killed, and three become nine", long, script(
			Step{0, Everyone, registryDead, 20 * time.Second}, Step{time.Second, Follower, containerKilled, 0},
			Step{2 * time.Second, Other, scaledTo("9"), 0}, Step{15 * time.Second, Other, scaledOwn, 0}), []promise{answers, samePorts}},
		{"names-dead", noNames.Name, short, once(Everyone, noNames, 15*time.Second), []promise{answers, untouched}},
	}
}

func ofDisks() []Case {
	mended := func(name string, f Fault) Case {
		return Case{name, f.Name + "; then somebody types orchd anew", long, once(Follower, f, 15*time.Second), nil}
	}
	return []Case{
		{"disk-full", diskFull.Name + " on the leader", short, once(Leader, diskFull, 20*time.Second), []promise{anotherLeads, answers, untouched}},
		{"disk-read-only", diskReadOnly.Name + " on the leader", short, once(Leader, diskReadOnly, 20*time.Second), []promise{anotherLeads, answers, untouched}},
		{"disk-slow", diskSlow.Name + " on the leader", short, once(Leader, diskSlow, 20*time.Second), []promise{answers, untouched}},
		{"disks-slow", diskSlow.Name + " on every machine", short, once(Everyone, diskSlow, 20*time.Second), []promise{answers, untouched}},
		{"disk-put-back", "a node gets an older copy of its data folder", long, script(Step{0, Follower, diskCopied, time.Second}, Step{15 * time.Second, Follower, diskPutBack, time.Second}), nil},
		mended("log-damaged", logDamaged),
		mended("log-torn", logTorn),
		mended("snapshot-cut", snapshotCut),
		mended("snapshot-damaged", snapshotDamaged),
	}
}

func ofClocks() []Case {
	off := func(name string, f Fault) Case {
		return Case{name, f.Name + ", and leads", short, inWindow(Step{5 * time.Second, Follower, f, 40 * time.Second}, Step{35 * time.Second, Follower, leads, 0}), []promise{answers, untouched}}
	}
	return []Case{
		off("clock-ahead", clockAhead),
		off("clock-behind", clockBehind),
		{"clock-jumps", "the leader's clock jumps by 5 minutes, both ways, while requests are counted", short,
			inWindow(Step{15 * time.Second, Leader, clockJumps, 10 * time.Second}, Step{30 * time.Second, Leader, clockFalls, 10 * time.Second}), []promise{answers, untouched}},
	}
}

func ofContainers() []Case {
	return []Case{
		{"container-killed", containerKilled.Name, short, once(Follower, containerKilled, 0), []promise{answers, samePorts}},
		{"container-crashed", crashFlag.Name, short, once(Other, crashFlag, 0), []promise{answers, samePorts}},
		{"container-hangs", containerPaused.Name + " for 20 s", long, once(Follower, containerPaused, 20*time.Second), []promise{answers, meanwhile, samePorts}},
		{"container-slow", slowToStart.Name, short, once(Follower, slowToStart, 15*time.Second), []promise{answers, samePorts}},
		{"container-ends-at-once", endsAtOnce.Name + ", for 15 s", short, once(Follower, endsAtOnce, 15*time.Second), []promise{answers, samePorts}},
		{"container-out-of-memory", outOfMemory.Name, short, once(Follower, outOfMemory, 0), []promise{answers, samePorts}},
		{"port-stolen", portStolen.Name, short, once(Follower, portStolen, 15*time.Second), []promise{answers, meanwhile}},
		{"image-removed", imageRemoved.Name, long, once(Follower, imageRemoved, 0), []promise{answers, samePorts}},
		{"containers-removed", allRemoved.Name + ", on every machine", long, once(Everyone, allRemoved, 0), nil},
		{"engine-stopped", engineStopped.Name + " for 30 s", long, once(Follower, engineStopped, 30*time.Second), []promise{answers, meanwhile}},
		{"engine-restarted", engineRestarted.Name, long, once(Follower, engineRestarted, 0), []promise{answers}},
		{"engine-upgraded", engineUpgraded.Name, long, once(Follower, engineUpgraded, 0), []promise{answers}},
		{"log-flood", talkative.Name, short, once(Other, talkative, 0), []promise{answers, untouched}},
	}
}

func ofLoads() []Case {
	return []Case{
		{"no-fault", scaledByLoad.Name + ", and nothing is broken", short, inWindow(), []promise{untouched, oneElection}},
		starvedFor("starved", "a minute", time.Minute),
		{"clients-flood", flooded.Name + ", for a minute", long, once(Follower, flooded, 0), []promise{answers, untouched, oneElection}},
		{"one-to-twenty", "one container becomes twenty, and one again, three times", long, script(slices.Concat(
			[]Step{{0, Other, atLeast("1"), 0}, {0, Follower, scaledTo("1"), 0}},
			slices.Repeat([]Step{{0, Other, scaledTo("20"), 0}, {0, Follower, scaledTo("1"), 0}}, 3),
			[]Step{{0, Other, scaledOwn, 0}, {0, Other, atLeast("3"), 0}})...), []promise{answers}},
		{"clients-hurry", hurried.Name + ", for 20 s", short, once(Follower, hurried, 0), []promise{answers, untouched}},
		{"clients-stay", idled.Name + ", for 20 s", short, once(Leader, idled, 0), []promise{answers, untouched}},
		{"clients-dawdle", slowed.Name + ", for 20 s", short, once(Follower, slowed, 0), []promise{answers, untouched}},
	}
}

func ofOperators() []Case {
	return []Case{
		{"init-again", madeAgain.Name, short, once(Follower, madeAgain, 0), []promise{answers, untouched}},
		{"up-and-down", "three containers become nine, and three again, twice", long, func(r *rand.Rand) (steps []Step) {
			at := soon(r)
			for i := range time.Duration(2) {
				steps = append(steps, Step{At: at + i*20*time.Second, On: Follower, Fault: scaledUp}, Step{At: at + (i*20+10)*time.Second, On: Other, Fault: scaledOwn})
			}
			return steps
		}, []promise{answers, samePorts}},
		{"two-drained", "two of three nodes are drained", long, func(r *rand.Rand) []Step {
			at := soon(r)
			return []Step{{at, Follower, drained, 20 * time.Second}, {at + time.Second, Other, drained, 20 * time.Second}}
		}, []promise{answers}},
		{"node-left", "a node is drained, and leaves a moment later", long, func(r *rand.Rand) []Step {
			at := soon(r)
			return []Step{{at, Follower, drainedOnly, 0}, {at + time.Duration(r.Int64N(int64(time.Second))), Follower, departed, 15 * time.Second}}
		}, nil},
		{"node-removed", removed.Name, long, once(Follower, removed, 15*time.Second), nil},
		{"ten-joins", crowded.Name + ", and leave again", long, once(Follower, crowded, 20*time.Second), []promise{answers}},
		{"recovered", "both followers are lost with their data, and " + recovered.Name, long, script(
			Step{0, Follower, lostForGood, 25 * time.Second}, Step{0, Other, lostForGood, 25 * time.Second}, Step{8 * time.Second, First, recovered, 0}), []promise{answers}},
		{"snapshot-restored", "a snapshot from before a roll-out is restored", long, script(
			Step{0, Follower, saved, 0}, Step{time.Second, Other, rolledOut, 0}, Step{15 * time.Second, Follower, restored, 0}), []promise{answers, samePorts}},
		{"upgrade-while-alone", daemonUpgraded.Name + " on every machine while the leader is cut off", long, script(
			Step{0, Leader, cutFromAll, 25 * time.Second}, Step{5 * time.Second, Everyone, daemonUpgraded, 0}), []promise{answers}},
		{"roll-out", rolledOut.Name, long, during(rolledOut), []promise{answers, samePorts}},
		{"roll-out-while-alone", "the leader is cut off from the others during a roll-out", long, during(rolledOut, Step{At: 500 * time.Millisecond, On: Leader, Fault: cutFromAll, For: 10 * time.Second}), []promise{answers}},
		{"all-at-once", "three containers become nine, all are replaced, and a machine loses its power", long, during(scaledUp, Step{At: 100 * time.Millisecond, On: Other, Fault: restarted}, Step{At: 500 * time.Millisecond, On: Follower, Fault: machineKilled, For: 20 * time.Second}, Step{At: 35 * time.Second, On: Other, Fault: scaledOwn}), nil},
	}
}

// starvedFor is a case in which nothing has died, so that every repair is a false alarm.
func starvedFor(name, words string, lasts time.Duration) Case {
	return Case{name, starved.Name + " and " + leaky.Name + ", for " + words, short, func(r *rand.Rand) []Step {
		at := soon(r)
		return []Step{{at, Everyone, leaky, lasts}, {at, Everyone, starved, lasts}}
	}, []promise{answers, untouched, oneElection}}
}
