package fsm

import "strings"

// Workers write the prefixes below into the state, and the leader matches them. The two may run
// different releases, so the texts must not change. Package api rewords them for display.

// ReasonExposedPort starts the reason of an Observe if the image exposes ports other than
// container_port, where the container may therefore never respond.
const ReasonExposedPort = "the image exposes port "

// ReasonCannotRun starts the reason of an Observe if a container could not be started on its node,
// whose ID follows. Another node may be able to start it.
const ReasonCannotRun = "can not run on "

// ReasonNoEngine starts the reason of a row that is waiting for its node's container engine. The
// row may be moved to another node.
const ReasonNoEngine = "the container engine does not answer: "

// ShortenReason elides the middle of a reason so that it fits into MaxReason and leaves room for
// more bytes. It keeps both ends, because engine errors start with their source and end with their
// cause.
func ShortenReason(reason string, more int) string {
	const head, gap = 40, " … "
	limit := max(MaxReason-more, 2*head)
	if len(reason) <= limit {
		return reason
	}
	return strings.ToValidUTF8(reason[:head]+gap+reason[len(reason)-(limit-head-len(gap)):], "")
}

// ReasonTooFewRequests ends the reason of a rollout that succeeded without a verdict on its responses.
const ReasonTooFewRequests = "; too few requests reached both versions to check rollout.max_errors"
