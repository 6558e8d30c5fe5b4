package api

import (
	"fmt"
	"net/http"

	"orch/agent/internal/scope"
)

// scopeRule returns why a scoped user may not make a request, or nil. If it may, the handler runs on
// the server of scopedTo, which hides and protects the other projects.
type scopeRule func(a scope.Access, r *http.Request) error

// scopeRules has every route that users can call. A scoped user is denied one that is missing.
var scopeRules = map[string]scopeRule{
	"GET /v1/overview":      filtered,
	"GET /v1/ps":            filtered,
	"GET /v1/status":        filtered,
	"GET /v1/nodes":         filtered,
	"GET /v1/node/report":   filtered,
	"GET /v1/events":        filtered,
	"GET /v1/jobs":          filtered,
	"GET /v1/stats":         filtered,
	"GET /v1/owners":        filtered,
	"GET /v1/projects":      filtered,
	"GET /v1/images":        filtered,
	"GET /v1/certificates":  filtered,
	"GET /v1/volumes":       filtered,
	"GET /v1/restores":      filtered,
	"GET /v1/calls":         filtered,
	"POST /v1/check":        filtered,
	"GET /v1/logs":          serviceInQuery,
	"GET /v1/last-words":    serviceInQuery,
	"GET /v1/stats/history": serviceInQuery,

	"POST /v1/plan":             checkedByHandler,
	"POST /v1/services":         checkedByHandler,
	"GET /v1/logs/search":       checkedByHandler,
	"GET /v1/audit":             checkedByHandler,
	"GET /v1/exec":              checkedByHandler,
	"GET /v1/run":               checkedByHandler,
	"GET /v1/images/platform":   filtered,
	"POST /v1/images/offer":     checkedByHandler,
	"PUT /v1/images/layer":      filtered, // a layer needs an offer, and must match its digest
	"POST /v1/images":           checkedByHandler,
	"PUT /v1/bundles/{digest}":  checkedByHandler,
	"POST /v1/bundles/{digest}": checkedByHandler,

	"POST /v1/projects/{name}/names": projectInPath,

	"GET /v1/previews": filtered,
	"POST /v1/projects/{name}/previews/{preview}":   parentInPath,
	"DELETE /v1/projects/{name}/previews/{preview}": parentInPath,
	"POST /v1/projects/{name}/lock":                 lockInPath,
	"DELETE /v1/projects/{name}/lock":               lockInPath,

	"GET /v1/services/{name}":                            serviceInPath,
	"DELETE /v1/services/{name}":                         serviceInPath,
	"GET /v1/services/{name}/forward":                    serviceInPath,
	"GET /v1/services/{name}/revisions":                  serviceInPath,
	"GET /v1/services/{name}/rollback":                   serviceInPath,
	"POST /v1/services/{name}/rollback":                  serviceInPath,
	"POST /v1/services/{name}/restart":                   serviceInPath,
	"POST /v1/services/{name}/scale":                     serviceInPath,
	"POST /v1/services/{name}/stop":                      serviceInPath,
	"POST /v1/services/{name}/start":                     serviceInPath,
	"POST /v1/services/{name}/jobs/{job}/runs":           serviceInPath,
	"GET /v1/services/{name}/jobs/{job}/runs/{run}/logs": serviceInPath,

	"DELETE /v1/volumes/{key}":         volumeInPath,
	"POST /v1/volumes/{key}/move":      volumeInPath,
	"POST /v1/volumes/{key}/abandon":   volumeInPath,
	"GET /v1/volumes/{key}/export":     volumeInPath,
	"POST /v1/volumes/{key}/import":    volumeInPath,
	"GET /v1/volumes/{key}/backup":     volumeInPath,
	"POST /v1/volumes/{key}/backup":    volumeInPath,
	"GET /v1/volumes/{key}/backups":    volumeInPath,
	"GET /v1/volumes/{key}/verify":     volumeInPath,
	"POST /v1/volumes/{key}/verify":    volumeInPath,
	"POST /v1/volumes/{key}/restore":   volumeInPath,
	"DELETE /v1/volumes/{key}/restore": volumeInPath,
	"GET /v1/volumes/{key}/files":      volumeInPath,
	"GET /v1/volumes/{key}/dump":       volumeInPath,

	"GET /v1/projects/{name}/data":  projectInPath,
	"POST /v1/projects/{name}/data": projectInPath,

	"POST /v1/projects":                denied,
	"POST /v1/projects/{name}":         denied,
	"GET /v1/projects/{name}/isolate":  denied,
	"POST /v1/projects/{name}/isolate": denied,
	"DELETE /v1/projects/{name}":       denied,
	"POST /v1/volumes/{key}/expect":    denied,
	"GET /v1/allowed-mounts":           denied,
	"POST /v1/images/prune":            denied,
	"GET /v1/dns":                      denied,
	"POST /v1/dns":                     denied,
	"DELETE /v1/dns":                   denied,
	"POST /v1/nodes/{id}/addresses":    denied,
	"GET /v1/registries":               denied,
	"POST /v1/registries":              denied,
	"DELETE /v1/registries/{host}":     denied,
	"POST /v1/certificates":            denied,
	"DELETE /v1/certificates":          denied,
	"POST /v1/certificates/order":      denied,
	"POST /v1/acme":                    denied,
	"DELETE /v1/acme":                  denied,
	"GET /v1/backup":                   denied,
	"POST /v1/backup/restore":          denied,
	"GET /v1/backup/export":            denied,
	"POST /v1/backup/export":           denied,
	"POST /v1/backup/init":             denied,
	"POST /v1/backup/confirm-password": denied,
	"GET /v1/notify":                   denied,
	"POST /v1/notify":                  denied,
	"DELETE /v1/notify/{name}":         denied,
	"POST /v1/notify/{name}/test":      denied,
	"POST /v1/init":                    denied,
	"POST /v1/join":                    denied,
	"POST /v1/leave":                   denied,
	"POST /v1/transfer":                denied,
	"POST /v1/upgrade":                 denied,
	"POST /v1/chaos":                   denied,
	"GET /v1/public-api":               denied,
	"POST /v1/public-api":              denied,
	"POST /v1/wireguard":               denied,
	"DELETE /v1/nodes/{id}":            denied,
	"POST /v1/nodes/{id}/drain":        denied,
	"POST /v1/nodes/{id}/undrain":      denied,
	"GET /v1/reboot":                   denied,
	"POST /v1/reboot":                  denied,
	"POST /v1/reboot/cancel":           denied,
	"POST /v1/nodes/{id}/labels":       denied,
	"GET /v1/snapshot":                 denied,
	"GET /v1/recover":                  denied,
	"POST /v1/recover":                 denied,
	"GET /v1/trust":                    denied,
	"GET /v1/token":                    denied,
	"POST /v1/token":                   denied,
	"POST /v1/people":                  denied,
	"DELETE /v1/people/{name}":         denied,
	"POST /v1/ca/rotate":               denied,
	"POST /v1/gossip/rotate":           denied,
}

// denied is for the routes that concern the whole cluster.
var denied scopeRule

// filtered is for a handler that responds only with what the scoped server shows it.
func filtered(scope.Access, *http.Request) error { return nil }

// checkedByHandler is for a request whose subject is in its body; see scope_checks.go.
func checkedByHandler(scope.Access, *http.Request) error { return nil }

func serviceInPath(a scope.Access, r *http.Request) error { return a.CheckService(r.PathValue("name")) }
func volumeInPath(a scope.Access, r *http.Request) error  { return a.CheckVolume(r.PathValue("key")) }
func projectInPath(a scope.Access, r *http.Request) error { return a.CheckProject(r.PathValue("name")) }

func parentInPath(a scope.Access, r *http.Request) error {
	return a.CheckPreviewsOf(r.PathValue("name"))
}

func serviceInQuery(a scope.Access, r *http.Request) error {
	return a.CheckService(r.URL.Query().Get("service"))
}

// serveScoped serves a route to a scoped user whose role allows it.
func (s *Server) serveScoped(w http.ResponseWriter, r *http.Request, caller Identity) {
	scoped := s.scopedTo(caller)
	if err := scoped.checkScope(r.Context(), func(a scope.Access) error { return scopeRules[r.Pattern](a, r) }); err != nil {
		writeError(w, err)
		return
	}
	scoped.routeTable()[r.Pattern].handler(w, r)
}

func scopeDenial(caller Identity) error {
	return fmt.Errorf("%w: %s is scoped to %s, and this concerns the whole cluster: ask an unscoped user", ErrForbidden, caller.Name, caller.Projects)
}
