package server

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
		auditRoutes, backupExportRoutes, backupOpenRoutes, backupRepositoryRoutes, backupRoutes, backupVerifyRoutes,
		bundleRoutes, callRoutes, certificateRoutes, chaosRoutes, checkpointRoutes, clusterRecoveryRoutes,
		clusterRoutes, containerRoutes, copyRoutes,
		deploymentRoutes, diskRoutes, dnsRoutes, envRoutes, eventRoutes, execRoutes,
		healthRoutes, imageCheckRoutes, imagePushRoutes, imageRoutes, jobRoutes, keyRoutes, logRoutes, nodeRoutes,
		notifyRoutes, portRoutes, previewDataRoutes, previewRoutes, projectIsolationRoutes, projectRoutes,
		promotionRoutes, proposeRoutes, publicAPIRoutes, rebootRoutes, rehearsalRoutes, requestRoutes,
		rollbackRoutes, serviceApplyRoutes, serviceRoutes, snapshotRoutes, specRoutes, statsClientsRoutes,
		statsRoutes, statusRoutes, upgradeRoutes, userRoutes, volumeArchiveRoutes, volumeMoveRoutes,
		volumeRestoreRoutes, volumeRoutes, wireGuardRoutes, writtenFilesRoutes,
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
