package acts

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"runtime/debug"
	"slices"
	"strings"
)

// mux routes by path first and by method second. A known path with an unsupported method gets 405
// before any check of the body or of existence. Literal segments take precedence over parameters.
type mux struct{ routes []route }

type route struct {
	name     string   // the registered pattern; empty for an unknown path
	segments []string // "{x}" matches any one segment
	methods  map[string]http.HandlerFunc
}

func (m *mux) handle(method, path string, h http.HandlerFunc) {
	segments := strings.Split(path, "/")
	i := slices.IndexFunc(m.routes, func(r route) bool { return slices.Equal(r.segments, segments) })
	if i < 0 {
		i = len(m.routes)
		m.routes = append(m.routes, route{path, segments, map[string]http.HandlerFunc{}})
	}
	m.routes[i].methods[method] = h
}

func (r route) parameters() (names []string) {
	for _, s := range r.segments {
		if isPathParameter(s) {
			names = append(names, strings.Trim(s, "{}"))
		}
	}
	return names
}

func isPathParameter(s string) bool { return strings.HasPrefix(s, "{") }

// match returns the matching route with the most literal segments, and sets the request's path
// values.
func (m *mux) match(r *http.Request) (route, bool) {
	parts := strings.Split(r.URL.EscapedPath(), "/")
	var best *route
	literals := -1
	for i, x := range m.routes {
		if len(x.segments) != len(parts) {
			continue
		}

		n := 0
		for k, s := range x.segments {
			if s == parts[k] {
				n++
			} else if !isPathParameter(s) || parts[k] == "" {
				n = -1
				break
			}
		}

		if n > literals {
			best, literals = &m.routes[i], n
		}
	}

	if best == nil {
		return route{}, false
	}

	for k, s := range best.segments {
		if isPathParameter(s) {
			value, err := url.PathUnescape(parts[k])
			if err != nil {
				return route{}, false
			}
			r.SetPathValue(strings.Trim(s, "{}"), value)
		}
	}

	return *best, true
}

// newMux registers the routes for a --serve mode. openapi.yaml documents all of them.
func (s *Service) newMux(mode string) *mux {
	m := &mux{}
	m.handle("GET", healthPath, s.handleHealth)
	m.handle("GET", livenessPath, s.handleLiveness)
	m.handle("GET", readinessPath, s.handleReadiness)
	m.handle("POST", "/api/v1/_crash", s.onlyForTests(s.handleCrash))
	m.handle("GET", "/api/v1/_count", s.getRequestCount)
	m.handle("DELETE", "/api/v1/_count", s.onlyForTests(s.resetRequestCount))

	if mode != ServeActs {
		m.handle("POST", "/api/v1/users", s.takingPassword(s.addUser))
		m.handle("GET", "/api/v1/users", s.listUsers)
		m.handle("DELETE", "/api/v1/users/{username}", s.removeUser)
		m.handle("PUT", "/api/v1/users/{username}/password", s.takingPassword(s.putPassword))
	}

	signIns := map[string]http.HandlerFunc{"/api/v1/sessions": s.takingPassword(s.signIn)}
	if mode != ServeActs {
		signIns[usersSessionsPath] = s.signIn // the acts service has checked how the password arrived
	}

	for path, signIn := range signIns {
		m.handle("GET", path, s.getSession)
		m.handle("POST", path, signIn)
		m.handle("DELETE", path, s.signOut)
	}

	if mode == ServeUsers {
		return m
	}

	s.addPageRoutes(m)
	m.handle("GET", "/api/openapi.yaml", s.serveOpenAPI)
	m.handle("GET", "/api/v1/categories", s.listCategories)
	m.handle("POST", "/api/v1/categories", s.addCategory)
	m.handle("DELETE", "/api/v1/categories/{category}", s.removeCategory)
	m.handle("GET", "/api/v1/categories/{category}/acts", s.listActs)
	m.handle("GET", "/api/v1/categories/{category}/acts/size", s.getCategorySize)
	m.handle("POST", "/api/v1/acts", s.addAct)
	m.handle("POST", "/api/v1/acts/upvote", s.upvote)
	m.handle("GET", "/api/v1/acts/count", s.countActs)
	m.handle("DELETE", "/api/v1/acts/{actId}", s.removeAct)
	m.handle("GET", "/api/v1/acts/{actId}/image", s.serveImage)
	m.handle("GET", "/api/v1/feed", s.serveFeed)
	m.handle("GET", "/api/v1/feed/{actId}", s.serveFeedAct)
	m.handle("PUT", "/api/v1/feed/{actId}/caption", s.setCaption)
	m.handle("PUT", "/api/v1/feed/{actId}/vote", s.putVote)
	m.handle("DELETE", "/api/v1/feed/{actId}/vote", s.deleteVote)
	return m
}

// contentSecurityPolicy restricts browsers to resources from this origin.
const contentSecurityPolicy = "default-src 'self'; img-src 'self' blob: data:; object-src 'none'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"

func setSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("X-Frame-Options", "DENY")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Permissions-Policy", "camera=(self), geolocation=(), microphone=()")
}

// setCommonHeaders sets the headers that every response has. API responses, including errors, can
// be read cross-origin.
func setCommonHeaders(h http.Header, path string) {
	setSecurityHeaders(h)
	if strings.HasPrefix(path, "/api/") {
		h.Set("Access-Control-Allow-Origin", "*")
		h.Set("Access-Control-Expose-Headers", "ETag, Retry-After")
	}
}

// isCountedPath reports whether a request counts toward _count. All API requests do, except for the
// internal routes.
func isCountedPath(path string) bool {
	switch path {
	case healthPath, livenessPath, readinessPath, "/api/v1/_crash", "/api/v1/_count":
		return false
	}
	return strings.HasPrefix(path, "/api/")
}

// ServeHTTP implements http.Handler.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	setCommonHeaders(w.Header(), r.URL.Path)
	if !s.inFlight.TryAcquire(1) {
		w.Header().Set("Connection", "close")
		setRetryAfter(w)
		writeError(w, http.StatusServiceUnavailable, "this container is shutting down; try again")
		return
	}
	defer s.inFlight.Release(1)
	if isCountedPath(r.URL.Path) {
		s.counter.add() // counted regardless of the outcome
	}
	s.drainUnusedBody(w, r)
	matched, ok := s.mux.match(r)
	s.metrics.instrument(matched.name, w, r, func(w *statusWriter) {
		defer s.recoverPanic(w, r)
		s.dispatch(w, r, matched, ok)
	})
}

// recoverPanic logs a handler's panic with its stack and responds with 500. If the response has
// already started, it is aborted.
func (s *Service) recoverPanic(w *statusWriter, r *http.Request) {
	e := recover()
	if e == nil {
		return
	}
	if e == http.ErrAbortHandler { // deliberate, and already logged if necessary
		panic(e)
	}
	s.log.Error("panic", "method", r.Method, "path", r.URL.Path, "reason", fmt.Sprint(e), "stack", string(debug.Stack()))
	if w.started {
		panic(http.ErrAbortHandler)
	}
	clear(w.Header()) // discard the headers of the intended response
	setCommonHeaders(w.Header(), r.URL.Path)
	writeError(w, http.StatusInternalServerError, "internal server error; it has been logged")
}

func (s *Service) dispatch(w http.ResponseWriter, r *http.Request, matched route, known bool) {
	if s.crashed.Load() {
		writeError(w, http.StatusInternalServerError, "this container has crashed; retry on another one")
		return
	}
	if !known {
		s.notFound(w, r)
		return
	}

	method := r.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}

	if f, ok := matched.methods[method]; ok {
		if s.localWrites && method != http.MethodGet && isFromInternet(r) {
			s.handleError(w, r, errNotLocal)
			return
		}
		if s.database.unavailable() && isCountedPath(r.URL.Path) {
			writeDatabaseUnavailable(w)
			return
		}

		for _, field := range matched.parameters() {
			if value := r.PathValue(field); !isStorable(value) { // no stored name can match it
				writeError(w, http.StatusBadRequest, "%s: there is no %.80q; choose one that exists", field, value)
				return
			}
		}

		f(w, r)
		return
	}

	allowed := slices.Sorted(maps.Keys(matched.methods))
	list := strings.Join(allowed, ", ")
	if r.Method == http.MethodOptions {
		w.Header().Set("Access-Control-Allow-Methods", list)
		w.Header().Set("Access-Control-Allow-Headers", "Content-Type")
		w.WriteHeader(http.StatusNoContent)
		return
	}

	w.Header().Set("Allow", list)
	writeError(w, http.StatusMethodNotAllowed, "method %s is not allowed for %s; allowed: %s", r.Method, r.URL.Path, list)
}
