package server

import (
	"fmt"
	"net/http"
	"strings"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// checkClientRelease refuses the spec of an orchctl of 1.0.0 for a service that a later one has applied. It would drop
// what the later one derives from the same file.
func checkClientRelease(v *fsm.State, r *http.Request, spec appspec.Spec) error {
	sv, _ := v.Service(spec.Name)
	if !sv.Newest().Marks.SafeDefaults || spec.Source.Marks.SafeDefaults || !looksLikeOrchctl(r) {
		return nil
	}

	return fmt.Errorf("%w: this orchctl would drop protections of service %s, which a newer one has applied: "+
		"install version 2.0.0 or later (a program that uses the API only needs to send a Content-Type)",
		api.ErrBadRequest, spec.Name)
}

// looksLikeOrchctl tells an apply of orchctl from other programs. That of 1.0.0 sends no version and uses only the
// documented API, so this takes both Go's default headers and an option that a plain request lacks.
func looksLikeOrchctl(r *http.Request) bool {
	hasDefaultHeaders := strings.HasPrefix(r.UserAgent(), "Go-http-client/") && r.Header.Get("Content-Type") == ""
	keepsProject := r.URL.Query().Get("keep_project") == "1" // unless it has --adopt
	return hasDefaultHeaders && (keepsProject || r.Header.Get(api.DeploymentHeader) != "")
}
