package autojoin

import (
	"fmt"
	"time"
)

// NodeStatus is the local daemon's view of its cluster.
type NodeStatus struct {
	Node     string // ID of this node
	Cluster  string // empty if the node is in no cluster
	Leader   string // empty if no leader is known
	Nodes    []Peer // the cluster's nodes, except those that have left
	Votes    int
	Services int
}

// observation is the input of one pass.
type observation struct {
	NodeStatus
	record Record // the newest record
	// reachable is true if a node of the record's cluster responds. It is checked only when it
	// matters.
	reachable    bool
	unchangedFor time.Duration // time since the last progress; see progressKey
	startedAt    time.Time     // when the observation started
}

// action is what one pass does.
type action string

const (
	actionWait         action = "wait"
	actionClaim        action = "claim"         // announce that this node will create the cluster
	actionCreate       action = "create"        // create the claimed cluster
	actionJoin         action = "join"          // join the record's cluster
	actionMaintain     action = "maintain"      // as the leader, keep the record up to date
	actionPublish      action = "publish"       // supersede another cluster's record with one for this cluster
	actionAbandon      action = "abandon"       // abandon this node's cluster to join another
	actionNeedOperator action = "need operator" // only the operator can know what has been lost
)

// rankEstablished is the rank of a cluster that only an operator may abandon.
const rankEstablished = 3

// clusterRank orders clusters, so that one of two competing clusters yields. Rank 0 is a cluster
// that is being created, 1 a new cluster with one voter, and 2 a new cluster with several voters.
// Abandoning one of those loses only the minutes that it took to create it.
func clusterRank(cluster string, voters int, established bool) int {
	switch {
	case cluster == "":
		return 0
	case established:
		return rankEstablished
	}
	return min(max(1, voters), rankEstablished-1)
}

func (r Record) rank() int { return clusterRank(r.Cluster, r.Votes, r.Settled) }

// isEstablished reports whether the cluster counts as established from now on. That is the case
// once it has a service, or has had enough voters to survive a failure for the whole timeout. By
// then, every node that decided to abandon it based on an earlier observation has done so.
func (o observation) isEstablished(timeout time.Duration) bool {
	survivesFailure := o.Votes >= 3
	return o.rank() == rankEstablished || (survivesFailure && o.unchangedFor >= timeout)
}

// ownsRecord reports whether the record describes this node's cluster, or is this node's claim.
func (o observation) ownsRecord() bool {
	if o.record.Cluster == "" {
		return o.record.Creator == o.Node
	}
	return o.record.Cluster == o.Cluster
}

func (o observation) rank() int {
	established := o.Services > 0 || (o.ownsRecord() && o.record.Settled)
	return clusterRank(o.Cluster, o.Votes, established)
}

// plan chooses the next action and returns a description for the operator.
//
// A node creates a cluster only if it won the claim for the next record. It claims only if the
// previous record's cluster has nothing to lose and has not admitted it within the timeout. So two
// clusters can compete only if one of them was considered dead in its first minutes. The one with
// the higher rank then survives, or the newer one if the ranks are equal.
func plan(obs observation, timeout time.Duration) (action, string) {
	if obs.Cluster == "" {
		return planWithoutCluster(obs, obs.unchangedFor >= timeout)
	}

	ownRank, recordRank := obs.rank(), obs.record.rank()
	switch {
	case obs.Leader == "" && ownRank < rankEstablished && obs.unchangedFor >= timeout:
		return actionAbandon, "abandoning the new cluster: it has lost its quorum and has no data to lose"
	case obs.Leader == "" && obs.unchangedFor >= timeout:
		return actionNeedOperator, "no leader is known: 'orchctl status' shows which nodes to start, and what to run if they are lost"
	case obs.ownsRecord() && obs.Leader == obs.Node:
		return actionMaintain, "leading the cluster"
	case obs.ownsRecord():
		return actionWait, "member of the cluster"
	case ownRank == rankEstablished && recordRank == rankEstablished:
		return actionNeedOperator, fmt.Sprintf("this node is in cluster %s, but auto-join record %d names cluster %s: if the record is right, stop orchd here, move its data directory away and start it again; it then joins automatically", obs.Cluster, obs.record.Number, obs.record.Cluster)
	case ownRank > recordRank && obs.Leader != obs.Node:
		return actionWait, "member of the cluster; waiting for the leader to publish its record"
	case ownRank > recordRank && (ownRank == rankEstablished || obs.record.Number == 0 || obs.unchangedFor >= timeout):
		return actionPublish, "publishing a record for this cluster"
	case ownRank > recordRank:
		return actionWait, fmt.Sprintf("%s may be creating another cluster; waiting for it", obs.record.Creator)
	case obs.reachable:
		return actionAbandon, fmt.Sprintf("abandoning this cluster, which has no data to lose, to join cluster %s", obs.record.Cluster)
	}

	return actionWait, fmt.Sprintf("waiting: auto-join record %d names cluster %s, but none of its nodes responds",
		obs.record.Number, obs.record.Cluster)
}

func planWithoutCluster(obs observation, timedOut bool) (action, string) {
	record := obs.record
	switch {
	case record.Number == 0:
		return actionClaim, "claiming cluster creation: no other node has claimed it"
	case record.Cluster == "" && record.Creator == obs.Node:
		return actionCreate, "creating the cluster"
	case record.rank() < rankEstablished && timedOut:
		return actionClaim, fmt.Sprintf("claiming cluster creation: %s did not create its cluster in time", record.Creator)
	case record.Cluster == "":
		return actionWait, fmt.Sprintf("waiting for %s to create the cluster", record.Creator)
	}
	return actionJoin, fmt.Sprintf("joining cluster %s", record.Cluster)
}
