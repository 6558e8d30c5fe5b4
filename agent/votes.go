package agent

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

// Quorum is who votes in Raft: who can, who must go on to, and who leads.
type Quorum struct {
	views    *Views
	peers    *Peers
	proposer *Proposer
	log      *slog.Logger
}

// voterCheckTimeout bounds the questions that are asked before a vote goes: who is slow is not
// lost, and a connection alone may take half of it.
const voterCheckTimeout = time.Second

// checkVoters is unable of reports that are asked for now.
func (b *Quorum) checkVoters(ctx context.Context, v *fsm.State) (voters []string, why map[string]string, err error) {
	ctx, cancel := context.WithTimeout(ctx, voterCheckTimeout)
	defer cancel()
	return b.UnhealthyVoters(v, b.peers.fetchReports(ctx, v))
}

// UnhealthyVoters says of each voter that can acknowledge nothing why, as far as its report and, on
// the leader, its own heartbeats tell; voters are all of them. The roll of the leader judges
// by what it sees over time, too. Where nobody leads, that one hears no leader says nothing.
func (b *Quorum) UnhealthyVoters(v *fsm.State, reports map[string]api.Report) (voters []string, why map[string]string, err error) {
	why = map[string]string{}
	members, err := b.views.Raft.Members()
	if err != nil {
		return nil, why, err
	}
	hasLeader, failedHeartbeats := b.views.Leader() != "", b.views.Raft.Silent()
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
			why[m.ID] = "is " + cmp.Or(string(x.Status), "not in the table")
		case !responded:
			why[m.ID] = "does not answer"
		case r.Fenced:
			why[m.ID] = "is fenced (its disk takes no writes)"
		case heartbeatFails, r.NoLeader && hasLeader:
			why[m.ID] = "does not hear the leader (is its Raft port, 7481, open?)"
		}
	}
	return voters, why, nil
}

// CountVotes says how many more voters may be lost.
func CountVotes(voters []string, why map[string]string) api.Votes {
	v := api.Votes{All: len(voters)}
	for _, m := range voters {
		if _, unhealthy := why[m]; !unhealthy {
			v.Able++
		}
	}
	for fsm.Majority(v.Able-v.MayLose-1, v.All) {
		v.MayLose++
	}
	return v
}

// QuorumObstacle names the voters besides id that can acknowledge nothing, where the others are
// no majority without it; empty where they are.
func QuorumObstacle(voters []string, why map[string]string, id string) string {
	all, able := 0, 0
	var lost []string
	for _, m := range voters {
		if m == id {
			continue
		}
		all++
		if reason, unhealthy := why[m]; unhealthy {
			lost = append(lost, fmt.Sprintf("%s %s", m, reason))
		} else {
			able++
		}
	}
	if all == 0 || fsm.Majority(able, all) {
		return ""
	}
	return strings.Join(lost, ", ")
}
