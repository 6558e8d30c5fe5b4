package status

import (
	"fmt"
	"slices"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/cluster/statehash"
	"orch/agent/ops/notify"
	"orch/fsm"
)

// observeProblems lists what 'orchctl status --check' reports on any node, and failing backups.
// nodes has the nodes that responded.
func observeProblems(v *fsm.State, nodes map[string]api.NodeProblems, now int64) (seen notify.Observation) {
	v = v.WithoutPreviews()
	for _, i := range clusterImpairments(v, now) {
		p := problemOf(i)
		p.Expected = i.Expected
		seen.Problems = append(seen.Problems, p)
	}

	for _, i := range api.BundleProblems(v, time.UnixMilli(now)) {
		seen.Problems = append(seen.Problems, problemOf(i))
	}

	seen.Problems = slices.Concat(seen.Problems, unhealthyServices(v, now), failingBackups(v, now), differentStates(nodes))
	for _, o := range v.Nodes {
		report, responded := nodes[o.ID]
		if !responded && o.Status != fsm.NodeLeft {
			seen.Unreachable = append(seen.Unreachable, o.ID)
			// A dead node has the same key, and comes first.
			seen.Problems = append(seen.Problems, notify.Problem{
				Key: "node:" + o.ID, Summary: "node: " + o.ID + " does not respond to the leader",
				Advice: "its own problems are unknown; check that orchd runs there, and that the other nodes can reach " + o.APIAddr,
			})
		}
		seen.Problems = append(seen.Problems, problemsOfNode(v, o.ID, report.Impaired)...)
	}

	expectReboot(v, seen.Problems)
	return seen
}

// expectReboot marks what a planned reboot causes. It is reported if it outlasts the reboot's deadline.
func expectReboot(v *fsm.State, problems []notify.Problem) {
	if v.Reboot.Phase != fsm.RebootStopping && v.Reboot.Phase != fsm.RebootBooting {
		return
	}
	keys := map[string]bool{"node:" + v.Reboot.Node(): true}
	for _, row := range v.RowsOn(v.Reboot.Node()) {
		keys["containers:"+row.Service] = true
	}

	isOnNode := func(sv fsm.Service) bool { return keys["containers:"+sv.Name] }
	for _, sv := range v.Services {
		keys[sharedFailureKey(sv.Name)] = slices.ContainsFunc(v.PossibleDependencies(sv), isOnNode)
	}

	for i, p := range problems {
		problems[i].Expected = p.Expected || keys[p.Key]
	}
}

func problemOf(i api.Impairment) notify.Problem {
	p := notify.Problem{Key: i.What, Summary: i.What + ": " + i.Reason, Advice: i.Meaning}
	p.OfApplication = i.OfApplication
	if i.Subject != "" {
		p.Key += ":" + i.Subject
	}
	return p
}

func problemsOfNode(v *fsm.State, node string, impaired []api.Impairment) (out []notify.Problem) {
	for _, i := range impaired {
		p := problemOf(i)
		switch i.What {
		case "restarted", "slow disk": // these are already resolved, or do not affect service
			continue
		case "CA", cluster.CloneImpairment: // every node reports the same
			out = append(out, p)
			continue
		case "gossip":
			p.Expected = slices.ContainsFunc(v.Nodes, func(o fsm.Node) bool { return o.Status == fsm.NodeDead })
		}
		p.Key += "@" + node
		p.Node = node
		p.Summary = fmt.Sprintf("%s on %s: %s", i.What, node, i.Reason)
		out = append(out, p)
	}
	return out
}

// differentStates lists the nodes whose state or member list is not that of the others.
func differentStates(nodes map[string]api.NodeProblems) (out []notify.Problem) {
	hashes := map[string]statehash.NodeHashes{}
	for id, n := range nodes {
		hashes[id] = statehash.NodeHashes{States: n.StateHashes, Members: n.MemberList}
	}
	for _, i := range statehash.Impairments(hashes) {
		p := problemOf(i)
		if _, isOneNode := nodes[i.Subject]; isOneNode {
			p.Node = i.Subject // so that it is not resolved while that node is unreachable
		}
		out = append(out, p)
	}
	return out
}

// unhealthyServices lists the services with too few healthy containers.
func unhealthyServices(v *fsm.State, now int64) (out []notify.Problem) {
	for i, s := range api.Services(v, now) {
		sv := v.Services[i]
		if s.Healthy >= s.Desired || sv.Stopped || sv.Removing || sv.Spec.RunOnce {
			continue
		}

		// An update may replace one container after another for many minutes.
		isUpdating := sv.Newest().Outcome == fsm.Rolling && sv.Newest().Number > 1
		lacksOne := s.Healthy > 0 && s.Healthy == s.Desired-1
		restarting := slices.DeleteFunc(v.Rows(sv.Name), func(row fsm.Container) bool {
			return !restartsCleanly(sv, row, now)
		})

		out = append(out, notify.Problem{
			Key: "containers:" + s.Name, Summary: fmt.Sprintf("service %s: %d of %d containers are healthy", s.Name, s.Healthy, s.Desired),
			Advice:     fmt.Sprintf("see 'orchctl ps %s' and 'orchctl logs %[1]s'", s.Name),
			DeployedAt: crashingRolloutAt(v, sv),
			Expected:   (isUpdating && lacksOne) || s.Healthy+len(restarting) >= s.Desired,
		})
	}
	return out
}

// failingBackups lists the stages whose last attempt failed, even if they are not overdue yet.
func failingBackups(v *fsm.State, now int64) (out []notify.Problem) {
	for _, key := range v.BackupKeys() {
		for _, stage := range v.BackupStages(key, now) {
			if stage.Failure.Count > 0 {
				p := notify.FailedBackup(key, stage.Name, key+": "+stage.Failure.Reason)
				code := stage.Failure.Code.OrParsed(fsm.TextOfCopy, stage.Failure.Reason)
				p.Expected = stage.Name == fsm.StageCopy && !stage.Overdue && code == fsm.CauseCopyInterrupted
				out = append(out, p)
			}
		}
	}
	return out
}

// impairedNotifyTargets reports the targets whose last attempts failed. A single failure is usually
// a rate limit.
func impairedNotifyTargets(v *fsm.State) (out []api.Impairment) {
	for _, t := range v.Notifications.Targets {
		if t.Failure.Count > 1 {
			out = append(out, api.Impairment{
				What: "notification", Subject: t.Name, Since: time.UnixMilli(t.Failure.Since),
				Reason:  fmt.Sprintf("cannot deliver to target %s: %s", t.Name, t.Failure.Reason),
				Meaning: fmt.Sprintf("messages are retried for a day; fix the target and run 'orchctl notify test %s', or remove it with 'orchctl notify rm %[1]s'", t.Name),
			})
		}
	}
	return out
}
