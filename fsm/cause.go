package fsm

import (
	"errors"
	"fmt"
	"reflect"
	"strings"

	"orch/fsm/lazyregexp"
)

// CauseCode says what a reason, a note or a pending action is about. Programs decide by the code, and
// people read the text beside it. Codes are stored and sent, so their values never change.
type CauseCode string

// The codes that another package decides by.
const (
	// CauseOther marks a text as having no other code, so that it is not parsed.
	CauseOther CauseCode = "other"

	CauseCannotRun   CauseCode = "cannot-run" // the node could not start the container; another one may
	CauseNoEngine    CauseCode = "no-engine"  // the row waits for its node's container engine
	CauseNodeFault   CauseCode = "node-fault" // the row is replaced because its node is down or does not start it
	CauseOutOfMemory CauseCode = "out-of-memory"
	CauseRequested   CauseCode = "requested"   // a user or the leader has asked for it
	CauseSlowStart   CauseCode = "slow-start"  // the first health check has yet to pass
	CauseClosedPort  CauseCode = "closed-port" // the container fails a health check that was guessed
	CauseDependency  CauseCode = "dependency"  // the container waits for depends_on
	CauseFallback    CauseCode = "fallback"    // the check that failed is health.fallback
	// CauseHostRejected marks a health check that gets what applications respond to an unknown Host.
	CauseHostRejected  CauseCode = "host-rejected"
	CauseLoopback      CauseCode = "loopback"       // the container listens only on its own loopback address
	CauseAwaitedPort   CauseCode = "awaited-port"   // the new container does not listen on a port that has callers
	CauseHTTPSRedirect CauseCode = "https-redirect" // the health check is redirected to HTTPS
	CauseExitZero      CauseCode = "exit-zero"      // the container has exited with code 0
	CauseKilled        CauseCode = "killed"         // the container has outlasted its grace period

	// These mark a container that serves although it has not passed its optional health command. The check is
	// pending for as long as Docker would call the container starting.
	CauseCheckPending     CauseCode = "check-pending"
	CauseCheckNeverPassed CauseCode = "check-never-passed"

	CauseCopyInterrupted CauseCode = "copy-interrupted" // by another operation, such as an update or a move
	CauseTooFewRequests  CauseCode = "too-few-requests" // a rollout succeeded without a verdict on its responses

	CauseStartService CauseCode = "start-service"
	CauseRollOut      CauseCode = "rollout"
	CauseRollBack     CauseCode = "rollback"

	CauseImageMissing CauseCode = "image-missing" // a plan advises pushing the image
	CauseImageKept    CauseCode = "image-kept"    // a plan keeps the running image in place of a rolled-back one
)

// Cause is a code and its subjects. Service is the cluster's name of a service, and Volume a volume's key.
type Cause struct {
	Code    CauseCode `json:"code,omitempty"`
	Project string    `json:"project,omitempty"`
	Service string    `json:"service,omitempty"`
	Job     string    `json:"job,omitempty"`
	Volume  string    `json:"volume,omitempty"`
	Node    string    `json:"node,omitempty"`
}

// Cause returns what the row's reason is about.
func (c Container) Cause() Cause {
	return Cause{Code: c.Code.OrParsed(TextOfRow, c.Reason), Service: c.Service, Node: c.Node}
}

// Cause returns what the event's reason is about.
func (e Event) Cause() Cause {
	c := Cause{Code: e.Code, Job: e.Job, Volume: e.Volume}
	if c.Code == "" {
		c = ParseCause(e.Kind, e.Reason)
	}
	c.Project = e.Project
	c.Service = e.Service
	c.Node = e.Node
	return c
}

// OrParsed returns c, or else the code that ParseCause finds in the text beside it.
func (c CauseCode) OrParsed(source, text string) CauseCode {
	if c != "" {
		return c
	}
	return ParseCause(source, text).Code
}

// ForLevel returns c as it is proposed at a level: below DeploymentLevel, without its code.
func ForLevel(c Command, level int) Command {
	v := reflect.Indirect(reflect.ValueOf(c))
	if level >= DeploymentLevel || !v.FieldByName("Code").IsValid() {
		return c
	}
	stripped := reflect.New(v.Type()).Elem()
	stripped.Set(v)
	stripped.FieldByName("Code").SetZero()
	return stripped.Interface().(Command)
}

type codedError struct {
	error
	code CauseCode
}

func (e codedError) Unwrap() error { return e.error }

// Errorf returns an error that will become a reason with this code.
func (c CauseCode) Errorf(format string, args ...any) error {
	return codedError{fmt.Errorf(format, args...), c}
}

// CauseCodeOf returns the code of an error that is or wraps one from Errorf, or else CauseOther.
func CauseCodeOf(err error) CauseCode {
	coded := codedError{code: CauseOther}
	errors.As(err, &coded)
	return coded.code
}

// The sources of a text for ParseCause, besides the kinds of events.
const (
	TextOfRow      = "row"
	TextOfRevision = "revision"
	TextOfCopy     = "copy" // why a standby copy failed
)

var (
	nodeFaultRE = lazyregexp.New(`^(port \d+ generation \d+: )?` +
		`(node \S+ (is down|has not started)|on \S+ the container engine)`)
)

// ParseCause returns the cause of a text that has no code, because it was stored below DeploymentLevel.
// Nothing else may decide by a text. A new cause needs no case here.
func ParseCause(source, text string) Cause {
	if text == "" {
		return Cause{}
	}

	c := Cause{Code: CauseOther}
	is := func(code CauseCode, matches bool) {
		if matches && c.Code == CauseOther {
			c.Code = code
		}
	}

	name, _, _ := strings.Cut(text, ": ")
	interrupted := strings.HasSuffix(text, " during the copy") || strings.HasSuffix(text, " is being restored")
	switch source {
	case TextOfRow: // Apply decides by CauseCannotRun, so its pattern must not change
		is(CauseCannotRun, strings.HasPrefix(text, ReasonCannotRun))
		is(CauseNoEngine, strings.HasPrefix(text, ReasonNoEngine))
		is(CauseSlowStart, name == "not healthy yet")
		is(CauseClosedPort, name == "stopped accepting connections")
		is(CauseRequested, text == "stopped as requested")
		is(CauseNodeFault, nodeFaultRE.MatchString(text))
		is(CauseOutOfMemory, strings.HasSuffix(WithoutBackOff(text), ReasonOutOfMemory))
	case TextOfRevision:
		is(CauseTooFewRequests, strings.HasSuffix(text, ReasonTooFewRequests))
	case TextOfCopy:
		is(CauseCopyInterrupted, interrupted)
	case "relaunched":
		is(CauseNodeFault, nodeFaultRE.MatchString(text))
	case "died":
		is(CauseOutOfMemory, strings.HasSuffix(text, ReasonOutOfMemory))
	case "reboot-stopped":
		is(CauseRequested, strings.HasPrefix(text, RebootCanceled))
	case "job-failed":
		c.Job = name
		is(CauseOutOfMemory, strings.Contains(text, ReasonOutOfMemory))
	case "standby-failed":
		c.Volume = name
		is(CauseCopyInterrupted, interrupted)
	case "verify-failed":
		c.Volume = name
	case "backup-requested":
		c.Code, c.Volume = CauseRequested, text
	case "backup-failed":
		if key, isVolume := strings.CutPrefix(name, "volume "); isVolume { // or else the export
			c.Volume = key
		}
	}

	return c
}

// CodedNote is a note of a status or a plan. Subjects are the things that its message names.
type CodedNote struct {
	Code     CauseCode `json:"code"`
	Message  string    `json:"message"`
	Subjects []Cause   `json:"subjects,omitempty"`
}

// NewNotes returns a note for each message that is not empty.
func NewNotes(code CauseCode, subjects []Cause, messages ...string) (notes []CodedNote) {
	for _, message := range messages {
		if message != "" {
			notes = append(notes, CodedNote{code, message, subjects})
		}
	}
	return notes
}

// NoteMessages returns the texts of notes.
func NoteMessages(notes []CodedNote) (messages []string) {
	for _, n := range notes {
		messages = append(messages, n.Message)
	}
	return messages
}
