package statehash

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
)

const (
	impairmentKind = "state"
	manualSection  = "(docs/troubleshooting.md, 'Different states')"
)

// comparison has the nodes' hashes at one log entry.
type comparison struct {
	index, term uint64
	hashes      map[string]string // by node
}

// NodeHashes is what one node contributes to the comparisons.
type NodeHashes struct {
	States  []api.StateHash
	Members api.MemberList
}

// Impairments compares the hashes of the nodes, which are given by node ID.
func Impairments(nodes map[string]NodeHashes) (out []api.Impairment) {
	byVersion := groupHashes(nodes)
	for _, version := range slices.Sorted(maps.Keys(byVersion)) {
		out = append(out, widest(byVersion[version]).stateImpairments()...)
	}
	if lists := groupMemberLists(nodes); len(lists) > 0 {
		out = append(out, widest(lists).memberImpairments()...)
	}
	return out
}

// widest returns the comparison with the most nodes, so that the result does not change while the next hashes
// arrive. Among equals it returns the newest.
func widest(all []comparison) comparison {
	return slices.MaxFunc(all, func(a, b comparison) int {
		return cmp.Or(cmp.Compare(len(a.hashes), len(b.hashes)),
			cmp.Compare(a.term, b.term), cmp.Compare(a.index, b.index))
	})
}

// groupHashes returns the comparisons of each version.
func groupHashes(nodes map[string]NodeHashes) map[string][]comparison {
	byVersion := map[string][]comparison{}
	for node, hashes := range nodes {
		for _, h := range hashes.States {
			all := byVersion[h.Version]
			i := slices.IndexFunc(all, func(c comparison) bool { return c.index == h.Index && c.term == h.Term })
			if i < 0 {
				byVersion[h.Version] = append(all, comparison{h.Index, h.Term, map[string]string{node: h.Hash}})
			} else {
				all[i].hashes[node] = h.Hash
			}
		}
	}
	return byVersion
}

// majority returns the sorted nodes that agree, if they are more than half of those that took part.
func (c comparison) majority() []string {
	byHash := map[string][]string{}
	for node, hash := range c.hashes {
		byHash[hash] = append(byHash[hash], node)
	}
	for _, nodes := range byHash {
		if fsm.Majority(len(nodes), len(c.hashes)) {
			slices.Sort(nodes)
			return nodes
		}
	}
	return nil
}

func (c comparison) stateImpairments() (out []api.Impairment) {
	nodes, majority := slices.Sorted(maps.Keys(c.hashes)), c.majority()
	if majority == nil {
		return []api.Impairment{{
			What: impairmentKind, Subject: strings.Join(nodes, ","),
			Reason: fmt.Sprintf("the states of %s differ at log index %d, and none has a majority",
				strings.Join(nodes, ", "), c.index),
			Meaning: "the nodes may act differently; start any node that is down, finish any upgrade, " +
				"and wait an hour for the next comparison. If there is still no majority, " +
				"choose the node to keep, stop orchd on the others, run 'orchctl recover' on it, " +
				"and rejoin the others as excluded nodes " + manualSection,
		}}
	}

	for _, node := range nodes {
		if slices.Contains(majority, node) {
			continue
		}

		out = append(out, api.Impairment{
			What: impairmentKind, Subject: node,
			Reason: fmt.Sprintf("the state of %s differs from that of %s at log index %d",
				node, strings.Join(majority, ", "), c.index),
			Meaning: fmt.Sprintf("%s may act on wrong data; there, stop orchd, run 'orchd reset', start orchd, "+
				"and rejoin with the command that the reset prints %s", node, manualSection),
		})
	}

	return out
}
