package control

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/fsm"
	"orch/fsm/appspec"
)

// RebootStep is what the reboot of one node would do to the containers that it has now.
type RebootStep struct {
	Node   string
	Moves  []string // containers that are replaced on other nodes
	Stops  []string // containers that stop while others of their service go on
	Pauses []string // services without a container for a time, each with the reason
	Risks  []string // reasons to refuse
}

// PreviewReboot describes the reboot of each node, and returns the keys of the problems and risks
// that the user accepts by going ahead.
func PreviewReboot(v *fsm.State, seen RebootObservation, nodes []string, now int64) (steps []RebootStep, accepted []string) {
	problems := missingContainers(v)
	maps.Copy(problems, seen.Impairments)

	for _, node := range nodes {
		during := *v
		during.Nodes = slices.Clone(v.Nodes)
		for i, n := range v.Nodes {
			during.Nodes[i].Rebooting = n.ID == node
		}

		step, risks := previewRows(&during, node, now), rebootRisks(v, seen, node)
		step.Risks = slices.Sorted(maps.Values(risks))

		for _, r := range v.Volumes {
			if r.Node != node && v.WantedLease(r.Key) > 0 && len(quorumRisk(seen, node)) > 0 {
				step.Pauses = append(step.Pauses, fmt.Sprintf("the services of volume %s if the quorum is lost for %s: it has if_lost: restore",
					r.Key, appspec.FormatDuration(v.WantedLease(r.Key)/2)))
			}
		}

		steps = append(steps, step)
		maps.Copy(problems, risks)
	}

	return steps, slices.Sorted(maps.Keys(problems))
}

func previewRows(v *fsm.State, node string, now int64) RebootStep {
	step := RebootStep{Node: node}
	for _, sv := range v.Services {
		var stays []string
		rows, reason := v.Rows(sv.Name), "no other node can run it"
		for _, row := range rows {
			switch name := fmt.Sprintf("%s/%d", row.Service, row.Number); {
			case row.Node != node || sv.Spec.RunOnce:
			case !movesForReboot(v, row, now):
				stays = append(stays, name)
				if volume := pinningVolume(v, sv, row); volume != "" {
					reason = "volume " + volume + " stays"
				}
			case v.StopsFirst(sv.Spec) && len(rows) == 1:
				step.Pauses = append(step.Pauses, sv.Name+" each time it moves: it stops before its replacement starts")
			default:
				step.Moves = append(step.Moves, name)
			}
		}

		if len(stays) > 0 && len(stays) == len(rows) {
			step.Pauses = append(step.Pauses, fmt.Sprintf("%s until %s is back: %s", sv.Name, node, reason))
		} else {
			step.Stops = append(step.Stops, stays...)
		}
	}

	return step
}

// rebootRisks returns why the cluster cannot spare a node, by key.
func rebootRisks(v *fsm.State, seen RebootObservation, node string) map[string]string {
	risks, replicas := quorumRisk(seen, node), map[string]int{}
	for _, row := range v.RowsOn(node) {
		sv, _ := v.Service(row.Service)
		if !v.Replicated(sv.Spec) || v.ReplicaFault(sv, row.Number) != "" {
			continue
		}
		key := "replicas:" + sv.Name + "@" + node
		replicas[sv.Name]++
		if replicas[sv.Name] > 1 {
			risks[key] = fmt.Sprintf("%s would lose %d replicas at once", sv.Name, replicas[sv.Name])
		} else if other := v.ReplicaOut(sv, row.Number); other != "" {
			risks[key] = fmt.Sprintf("%s would lose a second replica, because %s", sv.Name, other)
		}
	}
	return risks
}

func quorumRisk(seen RebootObservation, node string) map[string]string {
	able, causes := 0, ""
	for _, id := range seen.Voters {
		if reason, unhealthy := seen.UnhealthyVoters[id]; unhealthy {
			causes += fmt.Sprintf("; %s %s", id, reason)
		} else if id != node {
			able++
		}
	}
	if len(seen.Voters) < 3 {
		causes += "; that is unavoidable with fewer than three nodes"
	}
	risks := map[string]string{}
	if !fsm.Majority(able, len(seen.Voters)) {
		risks["quorum@"+node] = fmt.Sprintf("the cluster would lose its quorum, with %d of %d voters left%s", able, len(seen.Voters), causes)
	}
	return risks
}

// missingContainers has a key, SERVICE#N, for each container that a service lacks, so that accepting
// one does not accept another. N counts them, or for replicas with data is the replica's number.
func missingContainers(v *fsm.State) map[string]string {
	missing := map[string]string{}
	for _, sv := range v.Services {
		rows := v.Rows(sv.Name)
		if sv.Spec.RunOnce || v.IsPreview(sv.Spec.Project) {
			continue
		}
		if len(rows) == 0 && v.AwaitsTask(sv) { // its before command may be waiting for the reboot
			continue
		}

		wanted, replicated := splitRows(v, sv).wanted, v.Replicated(sv.Spec)
		healthy := len(slices.DeleteFunc(slices.Clone(rows), func(row fsm.Container) bool { return v.ReplicaDown(sv, row.Number) != "" }))
		for n := 1; n <= wanted; n++ {
			switch key := fmt.Sprintf("%s#%d", sv.Name, n); {
			case replicated && v.ReplicaFault(sv, n) != "":
				missing[key] = fmt.Sprintf("%s/%d %s", sv.Name, n, v.ReplicaFault(sv, n))
			case !replicated && n <= wanted-healthy:
				missing[key] = fmt.Sprintf("%s has %d of %d containers healthy", sv.Name, healthy, wanted)
			}
		}
	}

	return missing
}

// recoveredContainers returns the accepted keys of missingContainers that no longer apply. A container
// in a crash loop is healthy only briefly, and has not recovered.
func recoveredContainers(v *fsm.State, now int64) (keys []string) {
	missing := missingContainers(v)
	for _, key := range v.Reboot.Accepted {
		service, _, _ := strings.Cut(key, "#")
		if rows := v.Rows(service); len(rows) > 0 && missing[key] == "" &&
			!slices.ContainsFunc(rows, func(row fsm.Container) bool { return row.Status && now-row.Since < fsm.StableAfter }) {
			keys = append(keys, key)
		}
	}
	return keys
}
