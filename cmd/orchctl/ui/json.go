package ui

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"orch/agent/api"
)

// Limits of a request body, in bytes. A confirmation may have the value of a variable, and the others only names.
const (
	maxBody         = 4 << 10
	maxConfirmation = 128 << 10
)

func readJSON(w http.ResponseWriter, r *http.Request, into any) error {
	return readJSONUpTo(w, r, maxBody, into)
}

func readJSONUpTo(w http.ResponseWriter, r *http.Request, limit int64, into any) error {
	d := json.NewDecoder(http.MaxBytesReader(w, r.Body, limit))
	d.DisallowUnknownFields()
	err := d.Decode(into)
	if errors.As(err, new(*http.MaxBytesError)) {
		return errorf("bad_request", "the request is too large: expected at most %d KiB", limit>>10)
	}
	if err != nil {
		return errorf("bad_request", "invalid request body: %v", err)
	}
	return nil
}

func writeJSON(w http.ResponseWriter, status int, body any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(body) // fails only if the browser has disconnected
}

func errorf(code, format string, args ...any) *api.Error {
	return &api.Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// toAPIError gives every error a code. One that no node has sent is a failure of the connection.
func toAPIError(err error) *api.Error {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e
	}
	if errors.Is(err, api.ErrNoRoute) {
		return errorf("unsupported", "the node's release is too old for this: see 'orchctl upgrade'")
	}
	return errorf("unreachable", "%v", err)
}

// isConnectionError reports whether a request ended without a response from the node.
func isConnectionError(err error) bool {
	_, responded := errors.AsType[*api.Error](err)
	return err != nil && !responded && !errors.Is(err, api.ErrNoRoute)
}

// isDenial reports whether the cluster no longer accepts the user's certificate.
func isDenial(err error) bool {
	return errors.Is(err, api.ErrRemoved) || errors.Is(err, api.ErrForbidden)
}

func writeError(w http.ResponseWriter, err error) {
	e, status := toAPIError(err), http.StatusBadRequest
	switch e.Code {
	case "unauthorized":
		status = http.StatusUnauthorized
	case "forbidden", "removed":
		status = http.StatusForbidden
	case "unreachable", "unsupported", "timeout", "no_leader", "not_ready", "outcome_unknown", "internal":
		status = http.StatusBadGateway
	}
	writeJSON(w, status, map[string]*api.Error{"error": e})
}
