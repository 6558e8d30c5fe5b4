package chaos

import (
	"math/rand/v2"
	"slices"
	"time"
)

// Limits on recovery time, on two cores that are also doing other work. The results table shows the
// actual times.
const (
	shortRecovery = 2 * time.Minute // for a container or a daemon
	longRecovery  = 4 * time.Minute // for a machine reboot or a rolling update
)

// Cases returns all cases, starting with those that affect the leader.
func Cases() []Case {
	return slices.Concat(leaderCases(), followerCases(), networkCases(), diskCases(), clockCases(), containerCases(), loadCases(),
		operatorCases(), impairedNodeCases(), falseAlarmCases())
}

func leaderCases() []Case {
	return []Case{
		{"leader-killed", daemonKilled.Name, shortRecovery, singleFault(Leader, daemonKilled, 0),
			[]property{leaderChanges, keepsServing, samePorts}},
		{"leader-lost", machineKilled.Name, longRecovery, singleFault(Leader, machineKilled, 20*time.Second),
			[]property{leaderChanges, healthyDuringFault}},
		{"leader-frozen", machineFrozen.Name + " for 10 s", longRecovery, singleFault(Leader, machineFrozen, 10*time.Second),
			[]property{leaderChanges}},
		{"leader-cut-off", disconnected.Name + ", including from clients", longRecovery, singleFault(Leader, disconnected, 15*time.Second),
			[]property{leaderChanges}},
		{"leader-alone", partitioned.Name + ", but not from clients", longRecovery, singleFault(Leader, partitioned, 15*time.Second),
			[]property{leaderChanges, keepsServing}},
		{"leader-deaf", inboundDropped.Name, longRecovery, singleFault(Leader, inboundDropped, 15*time.Second), []property{keepsServing}},
		{"leader-mute", outboundDropped.Name, longRecovery, singleFault(Leader, outboundDropped, 15*time.Second), []property{keepsServing}},
		{"leader-without-raft", raftBlocked.Name, longRecovery, singleFault(Leader, raftBlocked, 15*time.Second),
			[]property{leaderChanges, keepsServing}},
		{"leader-without-gossip", gossipBlocked.Name, longRecovery, singleFault(Leader, gossipBlocked, 15*time.Second),
			[]property{keepsServing, noReplacements}},
		{"leader-without-containers", containersBlocked.Name, longRecovery, singleFault(Leader, containersBlocked, 20*time.Second),
			[]property{keepsServing, noReplacements}},
		{"leadership-moves", leadershipTransferred.Name + " every second for a minute", shortRecovery,
			repeatedFault(60, time.Second, Leader, leadershipTransferred, 0), []property{keepsServing, noReplacements}},
		{"leaders-killed", daemonKilled.Name + " five times, each time on the new leader", longRecovery,
			repeatedFault(5, 3*time.Second, Leader, daemonKilled, 0), []property{leaderChanges, keepsServing}},
		{"leader-replaced", daemonReplaced.Name, shortRecovery, singleFault(Leader, daemonReplaced, 0),
			[]property{keepsServing, noReplacements}},
		{"leader-killed-in-roll-out", daemonKilled.Name + " during a rolling update", longRecovery,
			duringChange(rolledOut, Step{At: time.Second, On: Leader, Fault: daemonKilled}), nil},
		{"leader-killed-in-scale-up", "the service is scaled from three to nine, and " + daemonKilled.Name, longRecovery,
			duringChange(scaledUp, Step{At: 200 * time.Millisecond, On: Leader, Fault: daemonKilled},
				Step{At: 15 * time.Second, On: Leader, Fault: autoscalingResumed}), []property{samePorts}},
		{"leader-killed-in-window", scaledByLoad.Name + ", and " + daemonKilled.Name, shortRecovery,
			duringAutoscaling(Step{15 * time.Second, Leader, daemonKilled, 0}), []property{leaderChanges, keepsServing}},
		{"leader-killed-in-drain", "a node is drained, and " + daemonKilled.Name, longRecovery, func(r *rand.Rand) []Step {
			at := firstFaultDelay(r)
			return []Step{{at, Follower, nodeDrained, 15 * time.Second},
				{at + time.Duration(r.Int64N(int64(time.Second))), Leader, daemonKilled, 0}}
		}, nil},
		{"leader-killed-in-join", "a node leaves and rejoins, and " + daemonKilled.Name, longRecovery, func(r *rand.Rand) []Step {
			at := firstFaultDelay(r)
			return []Step{{at, Follower, nodeLeft, 15 * time.Second},
				{at + 6*time.Second + time.Duration(r.Int64N(int64(6*time.Second))), Leader, daemonKilled, 0}}
		}, nil},
		{"leader-killed-in-push", imagePushed.Name + " to all nodes, and " + daemonKilled.Name, longRecovery,
			duringChange(imagePushed, Step{On: Leader, Fault: daemonKilled},
				Step{At: 5 * time.Second, On: OtherFollower, Fault: commandFinished}), []property{keepsServing}},
		{"leader-killed-in-renewal", caRotated.Name + ", and " + daemonKilled.Name, longRecovery,
			duringChange(caRotated, Step{On: Leader, Fault: daemonKilled},
				Step{At: 5 * time.Second, On: OtherFollower, Fault: commandFinished}), []property{keepsServing}},
	}
}

func followerCases() []Case {
	return []Case{
		{"follower-killed", daemonKilled.Name, shortRecovery, singleFault(Follower, daemonKilled, 0), []property{keepsServing, samePorts}},
		{"follower-lost", machineKilled.Name, longRecovery, singleFault(Follower, machineKilled, 20*time.Second),
			[]property{healthyDuringFault}},
		{"follower-stopped", daemonStopped.Name + " for 20 s", longRecovery, singleFault(Follower, daemonStopped, 20*time.Second), nil},
		{"follower-never-up", daemonKilled.Name + " each time it restarts", shortRecovery,
			repeatedFault(8, 2500*time.Millisecond, Follower, daemonKilled, 0), []property{keepsServing}},
		{"follower-wiped", diskWiped.Name + "; the node is removed and rejoins", longRecovery,
			singleFault(Follower, diskWiped, 10*time.Second), nil},
		{"follower-far-behind", logCompactedAway.Name, longRecovery, singleFault(Follower, logCompactedAway, 40*time.Second), nil},
		{"quorum-lost", "both followers lose power for 15 s", longRecovery, func(r *rand.Rand) []Step {
			at := firstFaultDelay(r)
			return []Step{{at, Follower, machineKilled, 15 * time.Second}, {at, OtherFollower, machineKilled, 15 * time.Second}}
		}, nil},
		redisLostCase(),
	}
}

func networkCases() []Case {
	return []Case{
		{"link-cut", linkCut.Name, longRecovery, singleFault(Follower, linkCut, 15*time.Second), []property{keepsServing}},
		{"link-flaps", linkCut.Name + ", every other second", longRecovery,
			repeatedFault(10, 2*time.Second, Follower, linkCut, time.Second), []property{keepsServing}},
		{"every-link", "each of the three links is cut in turn", longRecovery, onEachMachine(8*time.Second, linkCut),
			[]property{keepsServing}},
		{"every-direction", "each direction of each link is cut in turn", longRecovery,
			onEachMachine(6*time.Second, nextPeerDropped, previousPeerDropped), []property{keepsServing}},
		{"follower-alone", partitioned.Name + ", but not from clients", longRecovery, singleFault(Follower, partitioned, 15*time.Second),
			[]property{keepsServing}},
		{"all-alone", "every machine is partitioned from the others", longRecovery, singleFault(AllMachines, partitioned, 10*time.Second),
			[]property{keepsServing}},
		{"all-alone-in-window", scaledByLoad.Name + ", and every machine is partitioned for 20 s", longRecovery,
			duringAutoscaling(Step{5 * time.Second, AllMachines, partitioned, 20 * time.Second}), []property{keepsServing}},
		{"packets-lost", heavyPacketLoss.Name + " on every link", shortRecovery, singleFault(AllMachines, heavyPacketLoss, 20*time.Second),
			[]property{keepsServing, noReplacements}},
		{"packets-late", packetDelay.Name + " on every link", shortRecovery, singleFault(AllMachines, packetDelay, 30*time.Second),
			[]property{keepsServing, noReplacements}},
		{"registry-dead", registryDead.Name + "; a container is killed, and the service is scaled from three to nine",
			longRecovery, sequence(
				Step{0, AllMachines, registryDead, 20 * time.Second}, Step{time.Second, Follower, containerKilled, 0},
				Step{2 * time.Second, OtherFollower, scaledTo("9"), 0}, Step{15 * time.Second, OtherFollower, autoscalingResumed, 0}),
			[]property{keepsServing, samePorts}},
		{"names-dead", dnsBlocked.Name, shortRecovery, singleFault(AllMachines, dnsBlocked, 15*time.Second),
			[]property{keepsServing, noReplacements}},
	}
}

func diskCases() []Case {
	corruptionCase := func(name string, f Fault) Case {
		return Case{name, f.Name + "; then an operator resets the node", longRecovery, singleFault(Follower, f, 15*time.Second), nil}
	}
	return []Case{
		{"disk-full", diskFull.Name + " on the leader", shortRecovery, singleFault(Leader, diskFull, 20*time.Second),
			[]property{leaderChanges, keepsServing, noReplacements}},
		{"disk-read-only", diskReadOnly.Name + " on the leader", shortRecovery, singleFault(Leader, diskReadOnly, 20*time.Second),
			[]property{leaderChanges, keepsServing, noReplacements}},
		{"disk-slow", diskSlow.Name + " on the leader", shortRecovery, singleFault(Leader, diskSlow, 20*time.Second),
			[]property{keepsServing, noReplacements}},
		{"disks-slow", diskSlow.Name + " on every machine", shortRecovery, singleFault(AllMachines, diskSlow, 20*time.Second),
			[]property{keepsServing, noReplacements}},
		{"disk-put-back", "a node's data directory is rolled back to an older copy", longRecovery,
			sequence(Step{0, Follower, diskCopied, time.Second}, Step{15 * time.Second, Follower, diskRolledBack, time.Second}), nil},
		corruptionCase("log-damaged", logDamaged),
		corruptionCase("log-torn", logTorn),
		corruptionCase("snapshot-cut", snapshotTruncated),
		corruptionCase("snapshot-damaged", snapshotDamaged),
	}
}

func clockCases() []Case {
	skewCase := func(name string, f Fault) Case {
		return Case{name, f.Name + ", and becomes leader", shortRecovery,
			duringAutoscaling(Step{5 * time.Second, Follower, f, 40 * time.Second},
				Step{35 * time.Second, Follower, madeLeader, 0}), []property{keepsServing, noReplacements}}
	}
	return []Case{
		skewCase("clock-ahead", clockAhead),
		skewCase("clock-behind", clockBehind),
		{"clock-jumps", "the leader's clock jumps 5 minutes in both directions during autoscaling", shortRecovery,
			duringAutoscaling(Step{15 * time.Second, Leader, clockJumpsForward, 10 * time.Second}, Step{30 * time.Second, Leader, clockJumpsBack, 10 * time.Second}), []property{keepsServing, noReplacements}},
	}
}

func containerCases() []Case {
	return []Case{
		{"container-killed", containerKilled.Name, shortRecovery, singleFault(Follower, containerKilled, 0),
			[]property{keepsServing, samePorts}},
		{"container-crashed", crashFlag.Name, shortRecovery, singleFault(OtherFollower, crashFlag, 0), []property{keepsServing, samePorts}},
		{"container-hangs", containerPaused.Name + " for 20 s", longRecovery, singleFault(Follower, containerPaused, 20*time.Second),
			[]property{keepsServing, healthyDuringFault, samePorts}},
		{"container-slow", slowToStart.Name, shortRecovery, singleFault(Follower, slowToStart, 15*time.Second),
			[]property{keepsServing, samePorts}},
		{"container-ends-at-once", exitsAtStart.Name + ", for 15 s", shortRecovery, singleFault(Follower, exitsAtStart, 15*time.Second),
			[]property{keepsServing, samePorts}},
		{"container-out-of-memory", outOfMemory.Name, shortRecovery, singleFault(Follower, outOfMemory, 0),
			[]property{keepsServing, samePorts}},
		{"port-stolen", portStolen.Name, shortRecovery, singleFault(Follower, portStolen, 15*time.Second),
			[]property{keepsServing, healthyDuringFault}},
		{"image-removed", imageRemoved.Name, longRecovery, singleFault(Follower, imageRemoved, 0), []property{keepsServing, samePorts}},
		{"containers-removed", allRemoved.Name + ", on every machine", longRecovery, singleFault(AllMachines, allRemoved, 0), nil},
		{"engine-stopped", engineStopped.Name + " for 30 s", longRecovery, singleFault(Follower, engineStopped, 30*time.Second),
			[]property{keepsServing, healthyDuringFault}},
		{"engine-restarted", engineRestarted.Name, longRecovery, singleFault(Follower, engineRestarted, 0), []property{keepsServing}},
		{"engine-upgraded", engineUpgraded.Name, longRecovery, singleFault(Follower, engineUpgraded, 0), []property{keepsServing}},
		{"log-flood", logFlood.Name, shortRecovery, singleFault(OtherFollower, logFlood, 0), []property{keepsServing, noReplacements}},
	}
}

func loadCases() []Case {
	return []Case{
		{"no-fault", scaledByLoad.Name + ", and no fault is injected", shortRecovery, duringAutoscaling(),
			[]property{noReplacements, oneElection}},
		starvationCase("starved", "a minute", time.Minute),
		{"clients-flood", requestFlood.Name + ", for a minute", longRecovery, singleFault(Follower, requestFlood, 0),
			[]property{keepsServing, noReplacements, oneElection}},
		{"one-to-twenty", "the service is scaled from one to twenty and back, three times", longRecovery, sequence(slices.Concat(
			[]Step{{0, OtherFollower, minReplicas("1"), 0}, {0, Follower, scaledTo("1"), 0}},
			slices.Repeat([]Step{{0, OtherFollower, scaledTo("20"), 0}, {0, Follower, scaledTo("1"), 0}}, 3),
			[]Step{{0, OtherFollower, autoscalingResumed, 0}, {0, OtherFollower, minReplicas("3"), 0}})...), []property{keepsServing}},
		{"clients-hurry", busyClients.Name + ", for 20 s", shortRecovery, singleFault(Follower, busyClients, 0),
			[]property{keepsServing, noReplacements}},
		{"clients-stay", idleClients.Name + ", for 20 s", shortRecovery, singleFault(Leader, idleClients, 0),
			[]property{keepsServing, noReplacements}},
		{"clients-dawdle", slowClients.Name + ", for 20 s", shortRecovery, singleFault(Follower, slowClients, 0),
			[]property{keepsServing, noReplacements}},
	}
}

func operatorCases() []Case {
	return []Case{
		{"init-again", initRepeated.Name, shortRecovery, singleFault(Follower, initRepeated, 0), []property{keepsServing, noReplacements}},
		{"up-and-down", "the service is scaled from three to nine and back, twice", longRecovery, func(r *rand.Rand) (steps []Step) {
			at := firstFaultDelay(r)
			for i := range time.Duration(2) {
				steps = append(steps, Step{At: at + i*20*time.Second, On: Follower, Fault: scaledUp},
					Step{At: at + (i*20+10)*time.Second, On: OtherFollower, Fault: autoscalingResumed})
			}
			return steps
		}, []property{keepsServing, samePorts}},
		{"two-drained", "two of three nodes are drained", longRecovery, func(r *rand.Rand) []Step {
			at := firstFaultDelay(r)
			return []Step{{at, Follower, nodeDrained, 20 * time.Second}, {at + time.Second, OtherFollower, nodeDrained, 20 * time.Second}}
		}, []property{keepsServing}},
		{"node-left", "a node is drained and leaves shortly after", longRecovery, func(r *rand.Rand) []Step {
			at := firstFaultDelay(r)
			return []Step{{at, Follower, nodeDrainedPermanently, 0},
				{at + time.Duration(r.Int64N(int64(time.Second))), Follower, nodeLeft, 15 * time.Second}}
		}, nil},
		{"node-removed", nodeRemoved.Name, longRecovery, singleFault(Follower, nodeRemoved, 15*time.Second), nil},
		{"ten-joins", tenNodesJoined.Name + ", and leave again", longRecovery, singleFault(Follower, tenNodesJoined, 20*time.Second),
			[]property{keepsServing}},
		{"recovered", "both followers are lost with their data, and " + clusterRecovered.Name, longRecovery, sequence(
			Step{0, Follower, machineDestroyed, 25 * time.Second}, Step{0, OtherFollower, machineDestroyed, 25 * time.Second},
			Step{8 * time.Second, InitialLeader, clusterRecovered, 0}), []property{keepsServing}},
		{"snapshot-restored", "a snapshot from before a rolling update is restored", longRecovery, sequence(
			Step{0, Follower, snapshotSaved, 0}, Step{time.Second, OtherFollower, rolledOut, 0},
			Step{15 * time.Second, Follower, snapshotRestored, 0}), []property{keepsServing, samePorts}},
		{"upgrade-while-alone", daemonUpgraded.Name + " on every machine while the leader is partitioned", longRecovery, sequence(
			Step{0, Leader, partitioned, 25 * time.Second}, Step{5 * time.Second, AllMachines, daemonUpgraded, 0}),
			[]property{keepsServing}},
		{"roll-out", rolledOut.Name, longRecovery, duringChange(rolledOut), []property{keepsServing, samePorts}},
		{"roll-out-while-alone", "the leader is partitioned during a rolling update", longRecovery,
			duringChange(rolledOut, Step{At: 500 * time.Millisecond, On: Leader, Fault: partitioned, For: 10 * time.Second}),
			[]property{keepsServing}},
		{"all-at-once", "the service is scaled from three to nine and restarted, and a machine loses power", longRecovery,
			duringChange(scaledUp, Step{At: 100 * time.Millisecond, On: OtherFollower, Fault: serviceRestarted},
				Step{At: 500 * time.Millisecond, On: Follower, Fault: machineKilled, For: 20 * time.Second},
				Step{At: 35 * time.Second, On: OtherFollower, Fault: autoscalingResumed}), nil},
	}
}

// starvationCase returns a case in which nothing fails, so any repair is a false alarm.
func starvationCase(name, durationText string, duration time.Duration) Case {
	return Case{name, cpuStarved.Name + " and " + lightPacketLoss.Name + ", for " + durationText, shortRecovery, func(r *rand.Rand) []Step {
		at := firstFaultDelay(r)
		return []Step{{at, AllMachines, lightPacketLoss, duration}, {at, AllMachines, cpuStarved, duration}}
	}, []property{keepsServing, noReplacements, oneElection}}
}
