package fsm

import (
	"slices"
	"strings"
)

// Older nodes and clients match the texts below, as ParseCause does, so they must not change. Package api
// rewords them for display.

// ReasonExposedPort starts the reason of an Observe if the image exposes ports other than
// container_port, where the container may therefore never respond.
const ReasonExposedPort = "the image exposes port "

// ReasonCannotRun starts the reason of an Observe if a container could not be started on its node,
// whose ID follows. Another node may be able to start it.
const ReasonCannotRun = "can not run on "

// ReasonNoEngine starts the reason of a row that is waiting for its node's container engine. The
// row may be moved to another node.
const ReasonNoEngine = "the container engine does not answer: "

// ReasonOutOfMemory ends the reason of a container that exited because the kernel killed a process in it.
const ReasonOutOfMemory = "out of memory"

// ReasonBackOff separates a row's failure from the details of its backoff.
const ReasonBackOff = "; relaunches so far: "

// WithoutBackOff returns a row's reason as other texts quote it.
func WithoutBackOff(reason string) string {
	failure, _, _ := strings.Cut(reason, ReasonBackOff)
	return failure
}

// WithExposedPort appends to text what a row's reason says about the ports of its image.
func WithExposedPort(text string, row Container) string {
	if i := strings.Index(row.Reason, ReasonExposedPort); i >= 0 {
		return text + " " + row.Reason[i:]
	}
	return text
}

// storedReason returns a reason and its code as the state keeps them. Whatever has a code is written only
// through it, so that a code never outlives its text.
func (s *State) storedReason(code CauseCode, reason string) (string, CauseCode) {
	if s.AtLevel() < DeploymentLevel || reason == "" {
		code = ""
	}
	return s.truncateReason(reason), CauseCode(truncate(string(code)))
}

func (d *draft) setReason(r *Container, code CauseCode, reason string) {
	r.Reason, r.Code = d.storedReason(code, reason)
}

func (d *draft) setOutcome(r *Revision, outcome Outcome, code CauseCode, reason string) {
	r.Outcome, r.Ended = outcome, d.Stamp
	r.Reason, r.Code = d.storedReason(code, reason)
	d.recordOutcome(*r)
}

// maxQuotingReason is the limit from ProjectLevel on for the reasons of rows, revisions and events,
// which quote other reasons.
const maxQuotingReason = 3 * MaxReason

func (s *State) reasonLimit() int {
	if s.AtLevel() >= ProjectLevel {
		return maxQuotingReason
	}
	return MaxReason
}

// truncateReason limits the reason of a row, a revision or an event.
func (s *State) truncateReason(reason string) string {
	if s.AtLevel() < ProjectLevel {
		return truncate(reason)
	}
	return cutAfterWord(reason, maxQuotingReason)
}

// ShortenReason makes the reason of a row or a revision fit into the state, with room for more bytes.
func (s *State) ShortenReason(reason string, more int) string {
	return shortenReason(reason, s.reasonLimit()-more)
}

// ShortenReason makes a reason fit into MaxReason, with room for more bytes.
func ShortenReason(reason string, more int) string { return shortenReason(reason, MaxReason-more) }

// shortenReason replaces whole clauses after the first with a mark, because a chain of wrapped errors starts
// with its source and ends with its cause. If little would remain, it cuts off the end instead.
func shortenReason(reason string, limit int) string {
	if limit = max(limit, 2*elisionHead); len(reason) <= limit {
		return reason
	}
	if slices.ContainsFunc(strings.Fields(reason), func(word string) bool { return len(word) > limit }) {
		return elideMiddle(reason, limit) // this is data, not a sentence
	}
	const gap = ": …: "
	source, cause, ok := strings.Cut(reason, ": ")
	for ok && len(source)+len(gap)+len(cause) > limit {
		_, cause, ok = strings.Cut(cause, ": ")
	}
	if ok && len(cause) >= limit/4 {
		return source + gap + cause
	}
	return cutAfterWord(reason, limit)
}

func cutAfterWord(text string, limit int) string {
	const mark = " …"
	if len(text) <= limit {
		return text
	}
	text = text[:limit-len(mark)]
	if i := strings.LastIndexByte(text, ' '); i > limit/2 {
		text = text[:i]
	}
	return strings.ToValidUTF8(text, "") + mark
}

const elisionHead = 40

func elideMiddle(text string, limit int) string {
	const gap = " … "
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:elisionHead]+gap+text[len(text)-(limit-elisionHead-len(gap)):], "")
}

// ReasonTooFewRequests ends the reason of a rollout that succeeded without a verdict on its responses.
const ReasonTooFewRequests = "; too few requests reached both versions to check rollout.max_errors"
