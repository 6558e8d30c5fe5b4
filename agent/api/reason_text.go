package api

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"orch/fsm"
	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// Some texts in the state cannot change, because nodes of different releases must compute the same
// state and match each other's reasons. This file rewords them for display. Each pattern is tied to
// the text around it, so that it leaves alone what a user or a container wrote.

// eventRewordings cover the texts that package fsm writes into events.
var eventRewordings = []struct {
	kind   string
	stored *lazyregexp.Regexp
	shown  string
}{
	{"acme", lazyregexp.New(`^no server is asked for certificates any more$`), "ACME is disabled"},
	{"acme", lazyregexp.New(`^(\S+) is asked for certificates$`), "certificates are ordered from $1"},
	{"ca-added", lazyregexp.New(`^a new CA is trusted beside the old one:`), "a new CA is trusted in addition to the old one:"},
	{"ca-dropped", lazyregexp.New(`^the old CA is trusted no more:`), "the old CA is no longer trusted:"},
	{"certificate", lazyregexp.New(`^([^:]+): by (.*), until `), "$1: issued by $2, valid until "},
	{"level-raised", lazyregexp.New(`^every node knows level `), "every node supports state level "},
	{"scale-by-hand", lazyregexp.New(`^1 containers$`), "1 container"},
	{"stopped", lazyregexp.New(`^it had ended before$`), "it had already exited"},
	{"token-made", lazyregexp.New(`^for 1 nodes,`), "for 1 node,"},
	{"volume-abandoned", lazyregexp.New(`^(\S+) continues with what this node has`), "$1 now uses this node's directory"},
	{"volume-abandoned", lazyregexp.New(` were abandoned$`), " was abandoned"},
	{"pausing", abandonedReason, "$1 was abandoned"},
	{"volume-adopted", lazyregexp.New(`: its data are on this node$`), ": its data is on this node"},
	{"service-added", anyHostSuffix, "; serves any host"},
	{"service-changed", anyHostSuffix, "; serves any host"},
	{"rolled-back", anyHostSuffix, "; serves any host"},
	{"service-added", hostsSuffix, "; serves $1"},
	{"service-changed", hostsSuffix, "; serves $1"},
	{"rolled-back", hostsSuffix, "; serves $1"},
}

// rowReasonStart matches where a row's reason begins: at the start of a text, or after one of the
// phrases with which events and rollouts quote it.
const rowReasonStart = `(?:^|^port \d+ generation \d+: |` +
	`was not healthy within \S+: |keeps crashing: |is healthy by then \(|to become healthy \()`

var (
	anyHostSuffix   = lazyregexp.New(`; answers to every name$`)
	hostsSuffix     = lazyregexp.New(`; answers to ([^;]*)$`)
	cannotRunReason = lazyregexp.New(`(` + rowReasonStart + `)` + regexp.QuoteMeta(fsm.ReasonCannotRun))
	noEngineReason  = lazyregexp.New(`(` + rowReasonStart + `(?:on \S+ )?)` + regexp.QuoteMeta(fsm.ReasonNoEngine))
	abandonedReason = lazyregexp.New(`(` + rowReasonStart + `the data of volume \S+) were abandoned`)
)

// clusterAuthor is the author of an automatic rollback.
const clusterAuthor = "orchd"

// DisplayRowReason rewords a row's reason, or a text that quotes one. Earlier releases stored reasons with
// the escape sequences of a container's output.
func DisplayRowReason(reason string) string {
	reason = cannotRunReason.ReplaceAllString(fsm.PlainText(reason), "${1}cannot run on ")
	reason = noEngineReason.ReplaceAllString(reason, "${1}the container engine is not responding: ")
	return abandonedReason.ReplaceAllString(reason, "$1 was abandoned")
}

// backOffDetails matches what the leader appends to the reason of a row in backoff.
var backOffDetails = lazyregexp.New(fsm.ReasonBackOff + `\d+, next in [\w.]+`)

// withCountdown replaces the whole delay of a backoff, which the state has, with what is left of it (ms).
func withCountdown(reason string, left int64) string {
	countdown := ""
	if left > 0 {
		countdown = "; next restart in " + appspec.FormatDuration(time.Duration((left+999)/1000)*time.Second)
	}
	return backOffDetails.ReplaceAllLiteralString(reason, countdown)
}

// withNodeStatus begins a row's reason with the status of its node, unless the reason names the node.
func withNodeStatus(reason, node string, status fsm.NodeStatus) string {
	if strings.Contains(reason, node) {
		return reason
	}
	return strings.TrimSuffix(fmt.Sprintf("node %s is %s; %s", node, status, reason), "; ")
}

// EventReason returns the reason of an event of v as users see it.
func EventReason(v *fsm.State, e fsm.Event) string {
	verbatim, reason := "", e.Reason
	switch {
	case e.Kind == "rolled-back" && e.By != clusterAuthor:
		verbatim, reason = splitManualRollback(v, e)
	case e.By == "" || e.By == clusterAuthor:
		reason = DisplayRowReason(reason)
	}
	for _, r := range eventRewordings {
		if r.kind == e.Kind {
			reason = r.stored.ReplaceAllString(reason, r.shown)
		}
	}
	return fsm.PlainText(verbatim + reason)
}

// splitManualRollback splits the reason of a rolled-back event after the text that the user gave.
// Only the revision tells where that ends, so the suffix is empty once the revision is gone.
func splitManualRollback(v *fsm.State, e fsm.Event) (head, suffix string) {
	sv, _ := v.Service(e.Service)
	for _, r := range sv.Revisions {
		head := fmt.Sprintf("from revision %d to %d: %s", r.Number-1, r.From, r.Why)
		if suffix, ok := strings.CutPrefix(e.Reason, head); ok && r.At == e.At {
			return head, suffix
		}
	}
	return e.Reason, ""
}

// DisplayWhy returns why a revision was created. For an automatic rollback it quotes a row's reason.
func DisplayWhy(r fsm.Revision) string {
	if r.By != clusterAuthor {
		return r.Why
	}
	return DisplayRowReason(r.Why)
}

// DisplayStatus rewords the rows' reasons that the backend quotes in a status.
func DisplayStatus(s Status) Status {
	s.Pending = slices.Clone(s.Pending)
	s.Nodes = slices.Clone(s.Nodes)
	s.Impaired = slices.Clone(s.Impaired)
	cleanReasons(s.Impaired)
	for i, p := range s.Pending {
		s.Pending[i].Reason = withCountdown(DisplayRowReason(p.Reason), 0) // DueInMS is the countdown
	}
	for i, n := range s.Nodes {
		s.Nodes[i].Blocked = DisplayRowReason(n.Blocked)
	}
	return s
}

// reasonFieldRE matches the names of the fields that may quote a container. Others, such as the
// values of a spec and the text of a crash log, must stay as they are.
var reasonFieldRE = lazyregexp.New(`(Reason|Error|Failure|Message|Why|How|Meaning|Waiting|Blocked|Pending|Warnings?|Notes?)$`)

// cleanReasons turns the reasons in a decoded response into plain text. Earlier releases stored them
// with their escape sequences.
func cleanReasons(response any) { cleanValue(reflect.ValueOf(response), "") }

func cleanValue(v reflect.Value, field string) {
	switch v.Kind() {
	case reflect.Pointer:
		cleanValue(v.Elem(), field)
	case reflect.Slice:
		for i := 0; i < v.Len() && v.Type().Elem().Kind() != reflect.Uint8; i++ {
			cleanValue(v.Index(i), field)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Type().Field(i); f.IsExported() || f.Anonymous {
				cleanValue(v.Field(i), f.Name)
			}
		}
	case reflect.String:
		if plain := fsm.PlainText(v.String()); plain != v.String() && v.CanSet() && reasonFieldRE.MatchString(field) {
			v.SetString(plain)
		}
	}
}
