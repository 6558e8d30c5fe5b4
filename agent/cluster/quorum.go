package cluster

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// Quorum checks the health of the Raft voters, removes voters and transfers leadership.
type Quorum struct {
	views    *Views
	peers    *Peers
	proposer *Proposer
	log      *slog.Logger
}

// voterCheckTimeout bounds the queries before a voter is removed. A slow node is not a lost one,
// and connecting alone may take half of it.
const voterCheckTimeout = time.Second

// checkVoters calls UnhealthyVoters with fresh reports.
func (q *Quorum) checkVoters(ctx context.Context, v *fsm.State) (voters []string, unhealthy map[string]string, err error) {
	ctx, cancel := q.peers.WithTimeout(ctx, voterCheckTimeout)
	defer cancel()
	return q.UnhealthyVoters(v, q.peers.FetchReports(ctx, v))
}

// UnhealthyVoters returns all voters, and a reason for each that cannot acknowledge entries. It
// uses their reports and, on the leader, its heartbeats; the leader's node reconciler also uses
// history. A voter that sees no leader counts as unhealthy only if there is one.
func (q *Quorum) UnhealthyVoters(v *fsm.State, reports map[string]api.Report) (voters []string, unhealthy map[string]string, err error) {
	unhealthy = map[string]string{}
	members, err := q.views.Raft.Members()
	if err != nil {
		return nil, unhealthy, err
	}

	hasLeader, failedHeartbeats := q.views.Leader() != "", q.views.Raft.Silent()
	for _, m := range members {
		if !m.Voter {
			continue
		}

		voters = append(voters, m.ID)
		x, ok := v.Node(m.ID)
		r, responded := reports[m.ID]

		_, heartbeatFails := failedHeartbeats[m.ID]
		switch {
		case !ok || x.Status == fsm.NodeDead || x.Status == fsm.NodeLeft:
			unhealthy[m.ID] = "is " + cmp.Or(string(x.Status), "not a member")
		case !responded:
			unhealthy[m.ID] = "does not respond"
		case r.Fenced:
			unhealthy[m.ID] = "is fenced (its disk is not writable)"
		case heartbeatFails, r.NoLeader && hasLeader:
			unhealthy[m.ID] = "has no contact with the leader (is its Raft port, 7481, open?)"
		}
	}

	return voters, unhealthy, nil
}

// CountVotes counts the healthy voters, and how many more can fail without losing quorum.
func CountVotes(voters []string, reasons map[string]string) api.Votes {
	v := api.Votes{All: len(voters)}
	for _, m := range voters {
		if _, unhealthy := reasons[m]; !unhealthy {
			v.Able++
		}
	}
	for fsm.Majority(v.Able-v.MayLose-1, v.All) {
		v.MayLose++
	}
	return v
}

// QuorumObstacle returns "" if the voters other than id have a quorum. Otherwise it describes the
// unhealthy ones.
func QuorumObstacle(voters []string, reasons map[string]string, id string) string {
	all, healthy := 0, 0
	var lost []string
	for _, m := range voters {
		if m == id {
			continue
		}
		all++
		if reason, unhealthy := reasons[m]; unhealthy {
			lost = append(lost, fmt.Sprintf("%s %s", m, reason))
		} else {
			healthy++
		}
	}
	if all == 0 || fsm.Majority(healthy, all) {
		return ""
	}
	return strings.Join(lost, ", ")
}
