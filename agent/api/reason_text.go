package api

import (
	"regexp"

	"orch/fsm"
)

// eventRewordings turn the texts that package fsm writes into events into the ones that users see.
// The stored texts cannot change, because nodes of different releases must compute the same state.
// The patterns are anchored, so that they leave the part supplied by a user or a proposer alone.
var eventRewordings = []struct {
	kind   string
	stored *regexp.Regexp
	shown  string
}{
	{"acme", regexp.MustCompile(`^no server is asked for certificates any more$`), "ACME is disabled"},
	{"acme", regexp.MustCompile(`^(\S+) is asked for certificates$`), "certificates are ordered from $1"},
	{"ca-added", regexp.MustCompile(`^a new CA is trusted beside the old one:`), "a new CA is trusted in addition to the old one:"},
	{"ca-dropped", regexp.MustCompile(`^the old CA is trusted no more:`), "the old CA is no longer trusted:"},
	{"certificate", regexp.MustCompile(`^([^:]+): by (.*), until `), "$1: issued by $2, valid until "},
	{"level-raised", regexp.MustCompile(`^every node knows level `), "every node supports state level "},
	{"scale-by-hand", regexp.MustCompile(`^1 containers$`), "1 container"},
	{"stopped", regexp.MustCompile(`^it had ended before$`), "it had already exited"},
	{"token-made", regexp.MustCompile(`^for 1 nodes,`), "for 1 node,"},
	{"volume-abandoned", regexp.MustCompile(`^(\S+) continues with what this node has`), "$1 now uses this node's directory"},
	{"volume-abandoned", regexp.MustCompile(` were abandoned$`), " was abandoned"},
	{"pausing", regexp.MustCompile(`^(the data of volume \S+) were abandoned$`), "$1 was abandoned"},
	{"volume-adopted", regexp.MustCompile(`: its data are on this node$`), ": its data is on this node"},
	{"service-added", anyHostSuffix, "; serves any host"},
	{"service-changed", anyHostSuffix, "; serves any host"},
	{"rolled-back", anyHostSuffix, "; serves any host"},
	{"service-added", hostsSuffix, "; serves $1"},
	{"service-changed", hostsSuffix, "; serves $1"},
	{"rolled-back", hostsSuffix, "; serves $1"},
}

var (
	anyHostSuffix = regexp.MustCompile(`; answers to every name$`)
	hostsSuffix   = regexp.MustCompile(`; answers to ([^;]*)$`)
)

// displayReason returns the reason of an event as users see it.
func displayReason(e fsm.Event) string {
	reason := e.Reason
	for _, r := range eventRewordings {
		if r.kind == e.Kind {
			reason = r.stored.ReplaceAllString(reason, r.shown)
		}
	}
	return reason
}
