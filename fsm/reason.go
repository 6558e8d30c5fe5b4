package fsm

import "strings"

// Exposes begins the reason of an Observe where a container's image names other ports than
// container_port: what is asked for there may never answer.
const Exposes = "the image exposes port "

// CanNotRun begins the reason of an Observe where a container could not be started on its
// node, which follows: another node may be able to.
const CanNotRun = "can not run on "

// NoEngine begins the reason of a row that waits for the engine of its node: another node may
// have it.
const NoEngine = "the container engine does not answer: "

// Brief leaves out the middle of a reason that is too long to be kept with so many bytes more:
// an engine begins with who reports the error, and ends with the error.
func Brief(reason string, more int) string {
	const head, gap = 40, " … "
	limit := max(MaxReason-more, 2*head)
	if len(reason) <= limit {
		return reason
	}
	return strings.ToValidUTF8(reason[:head]+gap+reason[len(reason)-(limit-head-len(gap)):], "")
}
