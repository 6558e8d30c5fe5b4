package statehash

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
)

const membersKind = "members"

// groupMemberLists returns a comparison for the end of each node's range, with the nodes whose ranges include it.
// The terms must be equal, because after a recovery the same index may mean another entry.
func groupMemberLists(nodes map[string]NodeHashes) (all []comparison) {
	for _, hashes := range nodes {
		if hashes.Members.Hash == "" {
			continue
		}

		c := comparison{hashes.Members.Last, hashes.Members.Term, map[string]string{}}
		for node, other := range nodes {
			list := other.Members
			if list.Term == c.term && list.First <= c.index && c.index <= list.Last {
				c.hashes[node] = list.Hash
			}
		}
		all = append(all, c)
	}
	return all
}

// memberImpairments suggests a restart first, at which Raft reads the members from its log again.
func (c comparison) memberImpairments() (out []api.Impairment) {
	nodes, majority := slices.Sorted(maps.Keys(c.hashes)), c.majority()
	if majority == nil {
		return []api.Impairment{{
			What: membersKind, Subject: strings.Join(nodes, ","),
			Reason: fmt.Sprintf("the Raft member lists of %s differ at log index %d, and none has a majority",
				strings.Join(nodes, ", "), c.index),
			Meaning: "the next election may fail; start any node that is down, finish any upgrade, " +
				"and restart orchd on each of these nodes, one at a time " + manualSection,
		}}
	}

	for _, node := range nodes {
		if slices.Contains(majority, node) {
			continue
		}

		out = append(out, api.Impairment{
			What: membersKind, Subject: node,
			Reason: fmt.Sprintf("the Raft member list of %s differs from that of %s at log index %d",
				node, strings.Join(majority, ", "), c.index),
			Meaning: fmt.Sprintf("the next election may fail; restart orchd on %s. If this stays, stop orchd there, "+
				"run 'orchd reset', start orchd, and rejoin with the command that the reset prints %s", node, manualSection),
		})
	}

	return out
}
