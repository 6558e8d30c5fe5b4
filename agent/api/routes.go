package api

import (
	"net/http"
	"slices"
)

// route declares an endpoint. Write it without field names, so that the compiler asks for every rule.
type route struct {
	pattern string
	handler routeHandler
	access  accessRule
	scope   scopeRule
	audit   auditRule
}

// routeHandler takes the server as an argument, because a scoped user's request runs on a copy of it.
type routeHandler func(*Server, http.ResponseWriter, *http.Request)

// nodeRoute declares an endpoint that only nodes call. The audit log records a user's attempt.
func nodeRoute(pattern string, handler routeHandler) route {
	return route{pattern, handler, accessRule{nodes: true}, denied, read(pattern)}
}

// allowsScopedUsers is false for a route that lacks a rule.
func (r route) allowsScopedUsers() bool {
	return r.scope != noScopeRule && r.scope != denied && r.audit.name != ""
}

// routeTable lists the routes of all features.
func (s *Server) routeTable() []route {
	table := slices.Concat(
		statusRoutes, logRoutes, statsRoutes, callRoutes, notifyRoutes, auditRoutes,
		serviceRoutes, jobRoutes, execRoutes, forwardRoutes, imageRoutes, bundleRoutes, mountRoutes,
		projectRoutes, deploymentRoutes, promotionRoutes, envRoutes, previewDataRoutes, rehearsalRoutes,
		volumeRoutes, diskRoutes, volumeBackupRoutes, backupRepositoryRoutes, restoreRoutes, openedBackupRoutes,
		clusterRoutes, drainRoutes, labelRoutes, locateRoutes, rebootRoutes, recoveryRoutes, chaosRoutes,
		trustRoutes, certificateRoutes, dnsRoutes, publicAPIRoutes, wireGuardRoutes, deferredPortRoutes,
	)
	if s.backend.VolumePeer != nil {
		table = append(table, volumePeerRoutes...)
	}
	return table
}

func (s *Server) routes() http.Handler {
	m := http.NewServeMux()
	m.Handle("GET /-/", HealthHandler(s.backend.Status))
	for _, route := range s.routeTable() {
		m.Handle(route.pattern, s.audited(route, s.authorize(route)))
	}
	return m
}
