package control

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
)

// RebootObservation is what a rolling reboot needs to know beyond the state.
type RebootObservation struct {
	BootIDs         map[string]string // of the nodes that respond
	Voters          []string
	UnhealthyVoters map[string]string // the reason for each
	Impairments     map[string]string // descriptions, by a key that does not change
}

// rebootLoop drives a rolling reboot. Each pass queries all nodes, so state changes do not wake it.
func (t *leaderTerm) rebootLoop(ctx context.Context) error {
	for t.cfg.ObserveReboot != nil {
		if v := t.views.View(); v.Reboot.Active() {
			seen := t.cfg.ObserveReboot(ctx, v)
			if err := t.proposeAll(ctx, planReboot(t.views.View(), seen, t.cfg.Now())); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(t.cfg.Interval):
		}
	}
	return nil
}

// planReboot starts the next phase once nothing holds up the current one, or stops the reboot.
func planReboot(v *fsm.State, seen RebootObservation, now int64) []Action {
	r := v.Reboot
	if !r.Active() {
		return nil
	}
	waiting, failure := fsm.ShortenReason(rebootObstacle(v, seen, now), 0), rebootFailure(v)
	if failure == "" && now >= r.Deadline() { // also if all is well now, because there may have been no leader for days
		failure = fmt.Sprintf("after %s, %s", appspec.FormatDuration(time.Duration(r.DeadlineMS)*time.Millisecond), cmp.Or(waiting, "it was still "+string(r.Phase)))
	}
	switch {
	case failure != "":
		return []Action{{fsm.StopReboot{ID: r.ID, Reason: failure, Code: fsm.CauseOther}, failure}}
	case waiting == "" || waiting != r.Reason:
		c := fsm.AdvanceReboot{Seen: v.Changed, Waiting: waiting, BootID: seen.BootIDs[r.Node()], Resolved: recoveredContainers(v, now)}
		return []Action{{c, waiting}}
	}
	return nil
}

// rebootFailure returns a problem that is not worth waiting for, or "". A machine that is booting
// gets its time whatever else happens, because stopping would let its volumes be restored.
func rebootFailure(v *fsm.State) string {
	r := v.Reboot
	if n, member := v.Node(r.Node()); !member || n.Status == fsm.NodeLeft {
		return "it has left the cluster"
	}
	for _, n := range v.Nodes {
		if r.Phase != fsm.RebootBooting && n.Status == fsm.NodeDead && !slices.Contains(r.Accepted, "node:"+n.ID) {
			return fmt.Sprintf("node %s is dead", n.ID)
		}
	}
	return ""
}

// rebootObstacle returns what keeps the current phase from ending, or "".
func rebootObstacle(v *fsm.State, seen RebootObservation, now int64) string {
	r := v.Reboot
	n, _ := v.Node(r.Node())
	firstNew := func(problems map[string]string) string {
		for _, key := range slices.Sorted(maps.Keys(problems)) {
			if !slices.Contains(r.Accepted, key) {
				return problems[key]
			}
		}
		return ""
	}

	if seen.BootIDs[n.ID] == "" || !nodeRunning(n) {
		return "the node does not respond"
	}

	switch r.Phase {
	case fsm.RebootDraining:
		impairments := maps.Clone(seen.Impairments)
		maps.DeleteFunc(impairments, func(key, _ string) bool { // the reboot itself postpones these
			return strings.HasPrefix(key, "job:") || strings.HasPrefix(key, "backup:") || strings.HasPrefix(key, "containers:")
		})
		delete(impairments, "engine@"+n.ID) // the drain may reveal a hung engine, which the reboot repairs

		obstacle := cmp.Or(unfinishedWork(v, n.ID), unmovedRow(v, n.ID, now),
			firstNew(missingContainers(v)), firstNew(rebootRisks(v, seen, n.ID)), firstNew(impairments))
		if obstacle == "" && now < r.Since+r.TrafficDelayMS {
			return fmt.Sprintf("DNS and load balancers get %s to stop sending it clients", appspec.FormatDuration(time.Duration(r.TrafficDelayMS)*time.Millisecond))
		}
		return obstacle
	case fsm.RebootStopping:
		for _, row := range v.RowsOn(n.ID) {
			isStopping := row.Desired != fsm.Running && row.Observed != fsm.Stopped
			if isStopping && !isStopOverdue(v, row, now) { // otherwise only the boot will end it
				return fmt.Sprintf("%s/%d has not stopped", row.Service, row.Number)
			}
		}
		return firstNew(quorumRisk(seen, n.ID))
	case fsm.RebootBooting:
		if seen.BootIDs[n.ID] == r.BootID {
			return "it has not reported a new boot"
		}
		return ""
	}

	obstacle := cmp.Or(firstNew(missingContainers(v)), firstNew(seen.Impairments))
	if obstacle == "" && (now-r.Since < fsm.StableAfter || slices.ContainsFunc(v.WithoutPreviews().RowsOn(n.ID), func(row fsm.Container) bool {
		return now-row.Since < fsm.StableAfter &&
			!slices.ContainsFunc(r.Accepted, func(key string) bool { return strings.HasPrefix(key, row.Service+"#") })
	})) {
		return fmt.Sprintf("the node and its containers must stay healthy for %s", fsm.StableAfter*time.Millisecond)
	}

	return obstacle
}

func isRebooting(v *fsm.State, node string) bool {
	n, _ := v.Node(node)
	return n.Rebooting
}

// mayCallRebootingNode reports whether a job or before command of a service could fail because of the
// reboot, like a migration whose database is paused. The reboot waits for those that run, and the
// others wait for the reboot.
func mayCallRebootingNode(v *fsm.State, sv fsm.Service) bool {
	return v.Reboot.Active() && slices.ContainsFunc(v.RowsOn(v.Reboot.Node()), func(row fsm.Container) bool {
		callee, _ := v.Service(row.Service)
		starting := !row.Status && row.Failures == 0
		return (isRebooting(v, row.Node) || starting) && v.ServiceMayCall(&sv.Spec, &callee.Spec)
	})
}

// unfinishedWork describes something that a reboot of the node would interrupt, or returns "".
func unfinishedWork(v *fsm.State, node string) string {
	others := v.WithoutPreviews() // a command of a broken preview may never end
	for _, sv := range others.Services {
		for _, j := range sv.Jobs {
			if run, active := j.ActiveRun(); active && (run.Node == node || mayCallRebootingNode(v, sv)) {
				return fmt.Sprintf("job %s/%s is running", sv.Name, j.Name)
			}
		}
		if sv.Task.Phase == fsm.Running && (sv.Task.Node == node || mayCallRebootingNode(v, sv)) {
			return fmt.Sprintf("the before command of %s is running", sv.Name)
		}
	}

	for _, row := range others.RowsOn(node) {
		if specOf(v, row).RunOnce && row.Observed != fsm.Stopped {
			return fmt.Sprintf("%s/%d has not completed", row.Service, row.Number)
		}
	}

	for _, r := range v.Volumes {
		if r.Moving() && (r.Node == node || r.Move.To == node) {
			return fmt.Sprintf("volume %s is moving", r.Key)
		}
		if restore, active := v.RestoreOf(r.Key); active && (r.Node == node || restore.Node == node) {
			return fmt.Sprintf("volume %s is being restored", r.Key)
		}
	}

	for _, b := range v.Backups {
		if b.Run.From == node || b.Run.To == node || b.Verification.Run.Node == node {
			return fmt.Sprintf("a backup of %s is being made or verified", b.Key)
		}
	}

	return ""
}

// movesForReboot reports whether a row on a rebooting node is replaced on another one.
func movesForReboot(v *fsm.State, row fsm.Container, now int64) bool {
	sv, _ := v.Service(row.Service)
	return isEvicted(v, sv, row) && !replicaSetDuringTask(v, sv, optionalMoves{}, now).isBlocked(row)
}

// hasPendingMove reports whether a row has yet to finish moving to or from a rebooting node.
func hasPendingMove(v *fsm.State, row fsm.Container, node string, now int64) bool {
	if isStopOverdue(v, row, now) {
		return false
	}
	if row.NextNode == node {
		return true
	}
	if row.Node != node {
		return false
	}
	if sv, _ := v.Service(row.Service); row.Desired == fsm.Running && awaitsSilentNode(v, sv, row) {
		return false // it is paused instead
	}
	return row.Desired != fsm.Running || (row.Status && movesForReboot(v, row, now))
}

// unmovedRow describes a serving row that has yet to leave a node, or returns "".
func unmovedRow(v *fsm.State, node string, now int64) string {
	for _, row := range v.Containers {
		if hasPendingMove(v, row, node, now) {
			sv, _ := v.Service(row.Service)
			if obstacle := replicaSetDuringTask(v, sv, optionalMoves{}, now).moveObstacle(v, node, now); obstacle != "" {
				if v.IsPreview(sv.Spec.Project) {
					continue
				}
				return fmt.Sprintf("%s/%d cannot move: %s", row.Service, row.Number, obstacle)
			}
			return fmt.Sprintf("%s/%d is being replaced", row.Service, row.Number)
		}
	}
	return ""
}

// upcomingReboot describes the rolling reboot in progress.
func upcomingReboot(r fsm.RollingReboot) []Pending {
	if !r.Active() {
		return nil
	}
	return []Pending{{fmt.Sprintf("reboot node %s (%d of %d)", r.Node(), r.Done+1, len(r.Nodes)),
		cmp.Or(r.Reason, string(r.Phase)), noDueTime, fsm.Cause{Code: "reboot-node", Node: r.Node()}}}
}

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
				} else if isPinnedByImageData(v, row) {
					reason = "its data in the image's VOLUME " + row.ImageData + " stays"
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
