package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"orch/agent/api/plan"
	"orch/agent/api/scope"
	"orch/fsm"
	"orch/fsm/appspec"
)

// Errors of the API itself. Those of the state machine are in package fsm.
var (
	// ErrNoLeader means that no leader is known. Nothing was written.
	ErrNoLeader = errors.New("no leader")
	// ErrUnknown means that the command may or may not have been committed. Check the state and
	// retry.
	ErrUnknown = errors.New("outcome unknown")
	// ErrNotReady means that this node cannot respond yet, as while it catches up. Nothing was written.
	ErrNotReady = errors.New("not ready")
	// ErrNotMember means that this node has not joined a cluster.
	ErrNotMember = errors.New("this node is not in a cluster yet")
	// ErrMember means that this node has already joined a cluster.
	ErrMember = errors.New("this node is already in a cluster")
	// ErrBadRequest means that the request is invalid.
	ErrBadRequest = plan.ErrBadRequest
	// ErrTooLarge means that the request body exceeds the limit.
	ErrTooLarge = errors.New("body too large")
	// ErrUnreachable means that a required node does not respond.
	ErrUnreachable = errors.New("no response")
	// ErrForbidden means that the caller lacks permission.
	ErrForbidden = scope.ErrForbidden
	// ErrRemoved means that the caller's key has been revoked.
	ErrRemoved = errors.New("access revoked")
	// ErrLeft means that the caller is a node that has left, or was lost for too long.
	ErrLeft = errors.New("has left the cluster")
	// ErrUnsafeFault means that a fault was not injected because the cluster could not tolerate it.
	ErrUnsafeFault = errors.New("cannot inject the fault safely")
	// ErrTooMany means that an address is rate-limited after too many failures.
	ErrTooMany = errors.New("too many attempts")
	// ErrDamagedCopy means that files of a standby copy do not match their checksums.
	ErrDamagedCopy = errors.New("damaged standby copy")
	// ErrNoRoute means that the node does not have the API path, most likely because it is older.
	// Its text is the hint at the end of the message.
	ErrNoRoute = errors.New("check that it runs this version of orchd")
)

// Error is an error response. errors.Is matches the sentinel for its code, also on the client.
type Error struct {
	Code    string `json:"code"`
	Message string `json:"message"`
}

func (e *Error) Error() string { return fsm.PlainText(e.Message) }

// Unwrap returns the sentinel of the code.
func (e *Error) Unwrap() error {
	for _, r := range errorCodes {
		if r.code == e.Code {
			return r.err
		}
	}
	return nil
}

// errorCodes maps each code to its sentinel and HTTP status. The hint is appended to messages that
// do not suggest a command themselves.
var errorCodes = []struct {
	code   string
	err    error
	status int
	hint   string
}{
	{"stale", fsm.ErrStale, http.StatusConflict, "check the current state and try again"},
	{"no_such_service", fsm.ErrNoSuchService, http.StatusNotFound, "run 'orchctl ls' to list services, or 'orchctl apply -f FILE' to create one"},
	{"no_such_container", fsm.ErrNoSuchRow, http.StatusNotFound, "run 'orchctl ps' to list containers"},
	{"no_such_node", fsm.ErrNoSuchNode, http.StatusNotFound, "run 'orchctl node ls' to list nodes"},
	{"exists", fsm.ErrExists, http.StatusConflict, ""},
	{"port_in_use", fsm.ErrPortInUse, http.StatusConflict, "run 'orchctl ps' to see which container has it"},
	{"address_in_use", fsm.ErrAddrInUse, http.StatusConflict, ""},
	{"node_in_use", fsm.ErrNodeInUse, http.StatusConflict, "run 'orchctl leave' on that node to move them first"},
	{"node_down", fsm.ErrNodeDown, http.StatusConflict, "run 'orchctl node ls' to see which nodes are alive"},
	{"out_of_range", fsm.ErrOutOfRange, http.StatusBadRequest, ""},
	{"foreign", fsm.ErrForeign, http.StatusConflict, ""},
	{"route_taken", fsm.ErrRouteTaken, http.StatusConflict, ""},
	{"no_such_volume", fsm.ErrNoSuchVolume, http.StatusNotFound, "run 'orchctl volume ls' to list volumes"},
	{"volume_conflict", fsm.ErrVolumeConflict, http.StatusConflict, ""},
	{"volume_ambiguous", fsm.ErrVolumeAmbiguous, http.StatusConflict, ""},
	{"damaged_copy", ErrDamagedCopy, http.StatusConflict, ""},
	{"project_conflict", fsm.ErrProjectConflict, http.StatusConflict, ""},
	{"no_such_project", fsm.ErrNoSuchProject, http.StatusNotFound, "run 'orchctl project ls' to list projects"},
	{"limit_reached", fsm.ErrLimit, http.StatusConflict, ""},
	{"locked", fsm.ErrLocked, http.StatusConflict, ""},
	{"level", fsm.ErrLevel, http.StatusConflict, ""},
	{"no_such_person", fsm.ErrNoSuchUser, http.StatusNotFound, "run 'orchctl trust' to list users"},
	{"too_many", ErrTooMany, http.StatusTooManyRequests, ""},
	{"refused", fsm.ErrRefused, http.StatusForbidden, ""},
	{"removed", ErrRemoved, http.StatusForbidden, ""},
	{"left", ErrLeft, http.StatusForbidden, ""},
	{"outcome_unknown", ErrUnknown, http.StatusServiceUnavailable,
		"check with 'orchctl events' whether it took effect before you repeat it"},
	{"no_leader", ErrNoLeader, http.StatusServiceUnavailable, "see 'orchctl status'"},
	{"not_ready", ErrNotReady, http.StatusServiceUnavailable, ""},
	{"not_member", ErrNotMember, http.StatusConflict, ""},
	{"member", ErrMember, http.StatusConflict, ""},
	{"unborne", ErrUnsafeFault, http.StatusConflict, ""},
	{"too_large", ErrTooLarge, http.StatusRequestEntityTooLarge, ""},
	{"bad_request", ErrBadRequest, http.StatusBadRequest, ""},
	{"forbidden", ErrForbidden, http.StatusForbidden, ""},
	{"unreachable", ErrUnreachable, http.StatusBadGateway, ""},
	{"timeout", context.DeadlineExceeded, http.StatusGatewayTimeout, "run 'orchctl status' to see what is not responding, and try again"},
}

// categoryErrors are sentinels that only select an error code. The text after them is a complete
// sentence, so users are not shown the sentinel's own text.
var categoryErrors = []error{
	ErrBadRequest, ErrTooLarge, fsm.ErrOutOfRange, fsm.ErrExists, fsm.ErrRouteTaken,
	fsm.ErrVolumeConflict, fsm.ErrVolumeAmbiguous, fsm.ErrProjectConflict, fsm.ErrLimit,
}

// UserMessage returns the text of err without the prefixes of categoryErrors.
func UserMessage(err error) string {
	message := err.Error()
	for _, category := range categoryErrors {
		if errors.Is(err, category) {
			message = strings.Replace(message, category.Error()+": ", "", 1)
		}
	}
	if prefix := ErrUnknown.Error() + ": "; strings.Count(message, prefix) > 1 { // package consensus has the same words
		message = strings.Replace(message, prefix, "", 1)
	}
	return message
}

// BadRequestf returns an ErrBadRequest for checks that also run in the client, where the message
// does not pass through UserMessage.
func BadRequestf(format string, args ...any) error {
	return &Error{"bad_request", fmt.Sprintf(format, args...)}
}

// EncodeError converts err to an error response and its HTTP status.
func EncodeError(err error) (e *Error, status int) {
	e = &Error{"internal", UserMessage(err)}
	status = http.StatusInternalServerError

	hint := "see the orchd log on this node for details"
	if errors.As(err, new(appspec.SpecError)) {
		err = fmt.Errorf("%w: %w", ErrBadRequest, err)
	}

	for _, r := range errorCodes {
		if errors.Is(err, r.err) {
			e.Code = r.code
			status = r.status
			hint = r.hint
			break
		}
	}

	// An error from another node, of any release, already has its hint.
	if hint != "" && !errors.As(err, new(*Error)) && !strings.Contains(e.Message, "orchctl") {
		e.Message += "; " + hint
	}

	return e, status
}

// DecodeError parses an error response.
func DecodeError(status int, body []byte) error {
	var b struct {
		Error *Error `json:"error"`
	}
	if json.Unmarshal(body, &b) != nil || b.Error == nil {
		if status == http.StatusNotFound || status == http.StatusMethodNotAllowed {
			return fmt.Errorf("the node responded with %d %s: %w", status, http.StatusText(status), ErrNoRoute)
		}
		return fmt.Errorf("the node responded with %d %s: check that it runs this version of orchd", status, http.StatusText(status))
	}
	return b.Error
}

// ErrRegistryAccess means that a tag could not be resolved because the credentials for its registry
// were rejected or could not be read.
var ErrRegistryAccess = errors.New("no access to image")

// JoinOr formats words as "a, b or c".
func JoinOr[T ~string](words []T) string {
	var out strings.Builder
	for i, w := range words {
		switch {
		case i > 0 && i == len(words)-1:
			out.WriteString(" or ")
		case i > 0:
			out.WriteString(", ")
		}
		out.WriteString(string(w))
	}
	return out.String()
}
