package gather

import (
	"fmt"
	"time"
)

// Local is what the orchd of this machine knows.
type Local struct {
	Node     string // this one
	Cluster  string // empty: it is in none
	Leader   string // empty: it knows none
	Nodes    []Peer // of the cluster, but for those that have left
	Votes    int
	Services int
}

// observation is what one pass goes by.
type observation struct {
	Local
	Posted Notice // the newest
	// Answers: a node of the posted cluster does. It is asked only where that matters.
	Answers bool
	For     time.Duration // how long all but the last two have been so
	Began   time.Time     // when it was looked
}

// action is what a pass does.
type action string

const (
	actionWait         action = "rest"
	actionClaim        action = "claim"   // say that this node makes the cluster
	actionCreate       action = "make"    // and make it
	actionJoin         action = "join"    // the cluster of the notice
	actionMaintain     action = "keep"    // the notice true, as the leader
	actionPublish      action = "post"    // a notice of this node's cluster above one of another's
	actionAbandon      action = "give up" // this node's cluster, to join another
	actionNeedOperator action = "ask"     // a person, who alone can know what is lost
)

// rankEstablished is the standing of a cluster that is given up by nobody but a person.
const rankEstablished = 3

// clusterRank orders clusters, so that of two that meet one gives way: 0 is being made, 1 and 2
// are young ones, the latter with more than one vote. Those are worth no more than the minutes
// that it took to make them.
func clusterRank(cluster string, voters int, established bool) int {
	switch {
	case cluster == "":
		return 0
	case established:
		return rankEstablished
	}
	return min(max(1, voters), rankEstablished-1)
}

func (n Notice) rank() int { return clusterRank(n.Cluster, n.Votes, n.Settled) }

// isEstablished says whether a cluster is settled from now on: it has a service, or as many votes
// as it needs to outlive a loss, for so long that every node that was about to give it up, by
// what it had seen before, has done so.
func (s observation) isEstablished(timeout time.Duration) bool {
	return s.rank() == rankEstablished || s.Votes >= 3 && s.For >= timeout
}

// ownsRecord says whether the posted notice is that of this node's cluster, or is to be.
func (s observation) ownsRecord() bool {
	if s.Posted.Cluster == "" {
		return s.Posted.Maker == s.Node
	}
	return s.Posted.Cluster == s.Cluster
}

func (s observation) rank() int {
	return clusterRank(s.Cluster, s.Votes, s.Services > 0 || s.ownsRecord() && s.Posted.Settled)
}

// plan decides what a pass does, and says why for a person to read.
//
// A node makes a cluster only if it was the one to put up the next notice, and only over one
// that has not let it in for patience and has nothing to lose. So two clusters can meet only
// where one of them was taken for dead in its first minutes; then the one of higher standing
// goes on, and of equals the newer.
func plan(s observation, timeout time.Duration) (action, string) {
	if s.Cluster == "" {
		return planWithoutCluster(s, s.For >= timeout)
	}
	mine, theirs := s.rank(), s.Posted.rank()
	switch {
	case s.Leader == "" && mine < rankEstablished && s.For >= timeout:
		return actionAbandon, "the cluster that was being made here has lost its majority, and nothing else"
	case s.Leader == "" && s.For >= timeout:
		return actionNeedOperator, "no leader is known: 'orchctl status' says which machines to start, and what to type if they are lost"
	case s.ownsRecord() && s.Leader == s.Node:
		return actionMaintain, "leads the cluster"
	case s.ownsRecord():
		return actionWait, "in the cluster"
	case mine == rankEstablished && theirs == rankEstablished:
		return actionNeedOperator, fmt.Sprintf("this node is in cluster %s, and notice %d names %s: if that one is the right one, stop orchd here, move its data folder away and start it; it then joins by itself", s.Cluster, s.Posted.Number, s.Posted.Cluster)
	case mine > theirs && s.Leader != s.Node:
		return actionWait, "in the cluster, which its leader will put up a notice of"
	case mine > theirs && (mine == rankEstablished || s.Posted.Number == 0 || s.For >= timeout):
		return actionPublish, "no notice names this cluster yet"
	case mine > theirs:
		return actionWait, fmt.Sprintf("%s may be making another cluster; waiting for it", s.Posted.Maker)
	case s.Answers:
		return actionAbandon, fmt.Sprintf("cluster %s goes on, and this one has nothing to lose", s.Posted.Cluster)
	}
	return actionWait, fmt.Sprintf("alone: notice %d names cluster %s, of which no node answers", s.Posted.Number, s.Posted.Cluster)
}

func planWithoutCluster(s observation, timedOut bool) (action, string) {
	n := s.Posted
	switch {
	case n.Number == 0:
		return actionClaim, "no node makes a cluster yet"
	case n.Cluster == "" && n.Maker == s.Node:
		return actionCreate, "makes the cluster"
	case n.rank() < rankEstablished && timedOut:
		return actionClaim, fmt.Sprintf("%s has not made its cluster in time", n.Maker)
	case n.Cluster == "":
		return actionWait, fmt.Sprintf("waits for %s, which makes the cluster", n.Maker)
	}
	return actionJoin, fmt.Sprintf("joins cluster %s", n.Cluster)
}
