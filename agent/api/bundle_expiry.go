package api

import (
	"fmt"
	"net/http"
	"time"

	"orch/fsm"
)

// bundleWarningPeriod is how long before and after its expiry a bundle is reported.
const bundleWarningPeriod = 14 * 24 * time.Hour

// ExpiringBundles lists the users whose bundles expire soon, or have just expired. They do not make
// the cluster impaired.
func ExpiringBundles(v *fsm.State, now time.Time) (out []Impairment) {
	for _, user := range v.Trust.Users {
		until, verb := time.UnixMilli(user.Until), "expires"
		if until.Sub(now).Abs() > bundleWarningPeriod {
			continue
		}
		if until.Before(now) {
			verb = "expired"
		}
		out = append(out, Impairment{What: "bundle", Subject: user.Name,
			Reason: fmt.Sprintf("the bundle of %s %s at %s", user.Name, verb, until.UTC().Format(time.RFC3339)),
			Meaning: fmt.Sprintf("an admin replaces it with 'orchctl grant %s --role %s%s', or removes it with 'orchctl revoke %[1]s'",
				user.Name, user.Role, user.Projects.GrantFlags())})
	}
	return out
}

// bundleNotes reports every expiring bundle to an unscoped admin, and their own to other users.
func (s *Server) bundleNotes(r *http.Request) (notes []string) {
	state, caller := s.backend.State, s.identify(r)
	if s.scope != nil {
		state = s.scope.StateReader // the scoped view has no users
	}
	isUnscopedAdmin := caller.Role == fsm.RoleAdmin && caller.Projects == ""
	for _, b := range ExpiringBundles(state.View(), time.Now()) {
		if b.Subject == caller.Name || isUnscopedAdmin {
			notes = append(notes, b.Reason+": "+b.Meaning)
		}
	}
	return notes
}
