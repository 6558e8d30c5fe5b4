package health

import (
	"net/http"
	"strings"

	"orch/fsm"
)

// Outcome is how a health check ended.
type Outcome int

// The outcomes of a check.
const (
	NotRun      Outcome = iota // for example, because the container's node did not respond
	Succeeded                  // a 2xx status, exit code 0, or an accepted connection
	BadResponse                // any other status or exit code
	TimedOut
	NoConnection // it was refused, or closed without a response
)

// Result is what one health check has seen.
type Result struct {
	Outcome Outcome
	Code    fsm.CauseCode
	Reason  string
	// DialFailed is true if no connection was made, so the network may be at fault.
	DialFailed bool
	// LacksDefaultPath is true after a 404 for the default health path, which most applications do not have.
	LacksDefaultPath bool
}

// These codes travel between nodes with the result of a check. They are never stored.
const (
	CauseCrash       fsm.CauseCode = "crash" // acts' own report
	CauseRateLimited fsm.CauseCode = "rate-limited"
	CauseCurlTimeout fsm.CauseCode = "curl-timeout" // a command has failed at curl's own time limit
	CauseUnreachable fsm.CauseCode = "unreachable"  // see Check.Unreachable
	// CauseMissingProgram means that an optional command could not run, and that health.fallback has passed instead.
	CauseMissingProgram fsm.CauseCode = "missing-program"
)

// CauseOfStatus returns the code for a bad status from a health path, or "". location is the response's header.
func CauseOfStatus(status int, path, location string) fsm.CauseCode {
	reportsCrashes := path == "/api/v1/_health" || path == "/api/v1/_live"

	switch {
	case status == http.StatusInternalServerError && reportsCrashes:
		return CauseCrash
	case status == http.StatusTooManyRequests:
		return CauseRateLimited
	case status == http.StatusBadRequest, status == http.StatusForbidden, status == http.StatusMisdirectedRequest:
		return fsm.CauseHostRejected
	case status/100 == 3 && strings.HasPrefix(location, "https://"):
		return fsm.CauseHTTPSRedirect
	}
	return ""
}

// CauseOfExit returns the code for a health command that has failed, or "". It also looks at the output, because
// the usual '|| exit 1' hides curl's exit code.
func CauseOfExit(code int, output string) fsm.CauseCode {
	const exitCurlTimeout = 28
	if code == exitCurlTimeout || strings.Contains(output, "curl: (28)") {
		return CauseCurlTimeout
	}
	return ""
}

// isSlow reports whether the check, or the curl that it ran, has timed out.
func (r Result) isSlow() bool { return r.Outcome == TimedOut || r.Code == CauseCurlTimeout }
