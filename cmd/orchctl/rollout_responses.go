package main

import (
	"fmt"
	"io"
	"slices"

	"orch/agent/api"
)

// responsesTable prints the responses of the revisions that have any, below the history.
func responsesTable(w io.Writer, list []api.RevisionInfo) {
	list = slices.DeleteFunc(slices.Clone(list), func(r api.RevisionInfo) bool { return r.Responses.New.Requests == 0 })
	if len(list) > 0 {
		fmt.Fprintln(w, "\nROLLOUT\tNEW VERSION\tOLD VERSION, IN THE SAME SECONDS")
	}
	for _, r := range list {
		fmt.Fprintf(w, "revision %d\t%s\t%s\n", r.Revision, describeResponses(r.Responses.New), describeResponses(r.Responses.Old))
	}
}

// printResponses prints the responses of a rollout that has ended, for apply --wait.
func printResponses(w io.Writer, service string, r api.RolloutResponses) {
	if r.New.Requests > 0 {
		fmt.Fprintf(w, "service %s: new version: %s\n", service, describeResponses(r.New))
		fmt.Fprintf(w, "service %s: old version: %s\n", service, describeResponses(r.Old))
	}
	if r.TooFew {
		fmt.Fprintf(w, "service %s: too few requests reached both versions to check rollout.max_errors\n", service)
	}
}

func describeResponses(v api.VersionResponses) string {
	share := 100 * float64(v.Failures) / float64(max(1, v.Requests))
	return fmt.Sprintf("%d of %d failed (%.1f%%), mean latency %.1f ms", v.Failures, v.Requests, share, v.LatencyMS)
}
