package acts

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"go.yaml.in/yaml/v3"

	"orch/acts/contract"
)

// responseLog records the statuses that each route has returned, and the lists of acts.
type responseLog struct {
	mu       sync.Mutex
	statuses map[string]map[string]bool // "GET /path" → statuses
	lists    []actList
}

type actList struct {
	images bool
	body   []byte
}

// teeWriter keeps a copy of the response body.
type teeWriter struct {
	http.ResponseWriter
	body bytes.Buffer
}

func (w *teeWriter) Write(b []byte) (int, error) {
	w.body.Write(b)
	return w.ResponseWriter.Write(b)
}

func (w *teeWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// wrap returns a handler that serves s and records its responses.
func (l *responseLog) wrap(s *Service) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		found, ok := s.mux.match(r)
		out := &teeWriter{ResponseWriter: w}
		recorder := &statusWriter{ResponseWriter: out, status: http.StatusOK, writeTimeout: slowClientTimeout}
		s.ServeHTTP(recorder, r)
		if !ok || recorder.status == http.StatusMethodNotAllowed || r.Method == http.MethodOptions || r.Method == http.MethodHead {
			return // documented once for all routes
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		key := r.Method + " " + found.name
		if l.statuses[key] == nil {
			l.statuses[key] = map[string]bool{}
		}
		l.statuses[key][strconv.Itoa(recorder.status)] = true
		if key == "GET /api/v1/categories/{category}/acts" && recorder.status == http.StatusOK {
			l.lists = append(l.lists, actList{r.URL.Query().Get("images") != "0", out.body.Bytes()})
		}
	})
}

// rareStatuses are documented statuses that the contract does not trigger. Each has its own test.
var rareStatuses = []string{
	"POST /api/v1/_crash 403", "DELETE /api/v1/_count 403",
	"POST /api/v1/acts 408", "POST /api/v1/acts 503", "POST /api/v1/users 408", "POST /api/v1/users 413", "POST /api/v1/users 503",
	"POST /api/v1/categories 408", "POST /api/v1/categories 413", "POST /api/v1/categories 503",
	"POST /api/v1/acts/upvote 408", "POST /api/v1/acts/upvote 413", "POST /api/v1/acts/upvote 503",
	"GET /api/v1/users 503", "GET /api/v1/categories 503", "GET /api/v1/categories/{category}/acts 503",
	"GET /api/v1/acts/{actId}/image 503",
	"POST /api/v1/sessions 408", "POST /api/v1/sessions 413", "POST /api/v1/sessions 415", "POST /api/v1/sessions 501",
	"POST /api/v1/sessions 503", "GET /api/v1/sessions 503", "DELETE /api/v1/sessions 503",
	"PUT /api/v1/feed/{actId}/caption 408", "PUT /api/v1/feed/{actId}/caption 413", "PUT /api/v1/feed/{actId}/caption 415",
	"PUT /api/v1/feed/{actId}/caption 503", "GET /api/v1/feed 503", "GET /api/v1/feed/{actId} 503",
	"POST /api/v1/acts 401", "POST /api/v1/acts 403", "POST /api/v1/acts/upvote 401", "DELETE /api/v1/acts/{actId} 401",
	"DELETE /api/v1/acts/{actId} 403",
	"DELETE /api/v1/users/{username} 401", "DELETE /api/v1/users/{username} 403", "DELETE /api/v1/categories/{category} 401",
	"DELETE /api/v1/categories/{category} 403",
	"POST /api/v1/categories 401", "GET /api/v1/acts/{actId}/image 403",
	"POST /api/v1/users 429", "POST /api/v1/categories 429", "POST /api/v1/acts 429", "POST /api/v1/acts/upvote 429",
	"PUT /api/v1/feed/{actId}/caption 429", "PUT /api/v1/feed/{actId}/vote 429", "DELETE /api/v1/feed/{actId}/vote 429",
	"DELETE /api/v1/users/{username} 501", "PUT /api/v1/users/{username}/password 408",
	"PUT /api/v1/users/{username}/password 413", "PUT /api/v1/users/{username}/password 415",
	"PUT /api/v1/users/{username}/password 429", "PUT /api/v1/users/{username}/password 503",
	"GET /api/v1/_health 500", "POST /api/v1/_crash 200", "GET /api/openapi.yaml 200",
	"GET /api/v1/_live 200", "GET /api/v1/_live 500", "GET /api/v1/_ready 200", "GET /api/v1/_ready 503",
}

// TestContract runs the contract against two processes in round robin, and compares the responses
// with openapi.yaml.
func TestContract(t *testing.T) {
	dir := t.TempDir()
	x := &responseLog{statuses: map[string]map[string]bool{}}
	processes := []http.Handler{x.wrap(newTestService(t, Config{Data: dir})), x.wrap(newTestService(t, Config{Data: dir}))}
	var turn atomic.Uint64
	front := startServer(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		processes[turn.Add(1)%2].ServeHTTP(w, r)
	}))
	contract.Run(t, front.URL, contract.Options{Internals: true})
	if t.Failed() {
		return
	}
	checkListedFields(t, x.lists)
	documented := documentedRoutes(t)
	for route, statuses := range x.statuses {
		for status := range statuses {
			if strings.Contains(route, " /api/") && !slices.Contains(documented[route], status) {
				t.Errorf("%s returned %s, which openapi.yaml does not document", route, status)
			}
		}
	}
	for route, statuses := range documented {
		for _, status := range statuses {
			if !x.statuses[route][status] && !slices.Contains(rareStatuses, route+" "+status) {
				t.Errorf("%s never returned %s, which openapi.yaml documents", route, status)
			}
		}
	}
}

// checkListedFields checks the fields of listed acts against openapi.yaml.
func checkListedFields(t *testing.T, lists []actList) {
	t.Helper()
	var doc struct {
		Components struct {
			Schemas map[string]struct {
				Required   []string
				Properties map[string]yaml.Node
			}
		}
	}
	if err := yaml.Unmarshal(openAPIDocument, &doc); err != nil {
		t.Fatal(err)
	}
	schema := doc.Components.Schemas["ListedAct"]
	countByImages := map[bool]int{}
	for _, l := range lists {
		var acts []map[string]any
		if err := json.Unmarshal(l.body, &acts); err != nil {
			t.Fatalf("%v: %.200s", err, l.body)
		}
		countByImages[l.images] += len(acts)
		for _, a := range acts {
			for _, field := range schema.Required {
				if _, ok := a[field]; !ok {
					t.Errorf("an act is listed without %s, which openapi.yaml requires (images: %t)", field, l.images)
				}
			}
			for field := range a {
				if _, ok := schema.Properties[field]; !ok {
					t.Errorf("an act is listed with %s, which openapi.yaml does not document", field)
				}
			}
			if _, ok := a["imgB64"]; ok != l.images {
				t.Errorf("imgB64 present = %t, want %t", ok, l.images)
			}
		}
	}
	if countByImages[true] == 0 || countByImages[false] == 0 || len(schema.Required) == 0 {
		t.Errorf("listed acts by images parameter = %v, required fields = %v; want some of each", countByImages, schema.Required)
	}
}

// documentedRoutes returns the routes in openapi.yaml with their statuses.
func documentedRoutes(t *testing.T) map[string][]string {
	t.Helper()
	var doc struct {
		Paths map[string]map[string]yaml.Node
	}
	if err := yaml.Unmarshal(openAPIDocument, &doc); err != nil {
		t.Fatal(err)
	}
	out := map[string][]string{}
	for path, item := range doc.Paths {
		for method, node := range item {
			if method == "parameters" || method == "description" {
				continue
			}
			var op struct {
				Summary   string
				Responses map[string]yaml.Node
			}
			if err := node.Decode(&op); err != nil || op.Summary == "" || len(op.Responses) == 0 {
				t.Errorf("%s %s: %v, summary %q", method, path, err, op.Summary)
			}
			key := strings.ToUpper(method) + " " + path
			out[key] = []string{}
			for status := range op.Responses {
				out[key] = append(out[key], status)
			}
		}
	}
	return out
}

// TestOpenAPIHasNoKeysWithoutValues catches commas in unquoted descriptions, which start a new key.
func TestOpenAPIHasNoKeysWithoutValues(t *testing.T) {
	var doc yaml.Node
	if err := yaml.Unmarshal(openAPIDocument, &doc); err != nil {
		t.Fatal(err)
	}
	var visit func(n *yaml.Node)
	visit = func(n *yaml.Node) {
		for i, c := range n.Content {
			if n.Kind == yaml.MappingNode && i%2 == 1 && c.ShortTag() == "!!null" {
				t.Errorf("line %d: %q has no value", c.Line, n.Content[i-1].Value)
			}
			visit(c)
		}
	}
	visit(&doc)
}

// TestOpenAPIDocumentsEveryRoute also checks that no other route is documented.
func TestOpenAPIDocumentsEveryRoute(t *testing.T) {
	s := newTestService(t, Config{Data: t.TempDir()})
	have := map[string]bool{}
	for _, r := range s.mux.routes {
		for method := range r.methods {
			if strings.HasPrefix(r.name, "/api/") {
				have[method+" "+r.name] = true
			}
		}
	}
	all := documentedRoutes(t)
	for route := range have {
		if all[route] == nil {
			t.Errorf("%s is not in openapi.yaml", route)
		}
	}
	for route := range all {
		if !have[route] {
			t.Errorf("openapi.yaml documents %s, which is not served", route)
		}
	}
	if status, body, _ := doRequest(t, startServer(t, s).URL, "GET", "/api/openapi.yaml", ""); status != 200 ||
		body != strings.TrimSpace(string(openAPIDocument)) {
		t.Errorf("GET /api/openapi.yaml: %d, %d bytes; want 200 and the document", status, len(body))
	}
}

// TestStrictContract runs the contract with --strict-images.
func TestStrictContract(t *testing.T) {
	contract.Run(t, startServer(t, newTestService(t, Config{Data: t.TempDir(), Strict: true})).URL,
		contract.Options{Internals: true, Strict: true})
}

func TestCrashAffectsOnlyOneProcess(t *testing.T) {
	dir := t.TempDir()
	one, other := startService(t, dir), startService(t, dir)
	if status, body, h := doRequest(t, one.URL, "POST", "/api/v1/_crash", ""); status != 200 || body != "{}" ||
		h.Get("Content-Type") != "application/json" {
		t.Fatalf("crash: %d %s %v", status, body, h)
	}
	for _, path := range []string{"/", "/api/v1/_health", livenessPath, "/api/v1/_crash", "/api/v1/categories", "/none", "/api/openapi.yaml"} {
		for _, method := range []string{"GET", "POST", "DELETE"} {
			status, body, h := doRequest(t, one.URL, method, path, "")
			if status != 500 || !strings.Contains(body, `"message":"this container has crashed`) ||
				h.Get("Content-Type") != "application/json" {
				t.Errorf("%s %s: %d %s", method, path, status, body)
			}
			if strings.HasPrefix(path, "/api/") && h.Get("Access-Control-Allow-Origin") != "*" {
				t.Errorf("%s %s: %v", method, path, h)
			}
		}
	}
	if status, _, _ := doRequest(t, other.URL, "GET", "/api/v1/_health", ""); status != 200 {
		t.Errorf("health of the other process = %d, want 200", status)
	}
	if _, n, _ := doRequest(t, other.URL, "GET", "/api/v1/_count", ""); n != "[6]" { // /categories and /api/openapi.yaml, three times each
		t.Errorf("request count = %s, want [6], including failed requests", n)
	}
}

func TestSecurityHeaders(t *testing.T) {
	s := startService(t, t.TempDir())
	for _, path := range []string{"/", "/api/v1/categories", "/none"} {
		_, _, h := doRequest(t, s.URL, "GET", path, "")
		if p := h.Get("Content-Security-Policy"); !strings.Contains(p, "default-src 'self'") ||
			!strings.Contains(p, "frame-ancestors 'none'") || strings.Contains(p, "unsafe") {
			t.Errorf("%s: policy %q", path, p)
		}
		if h.Get("X-Content-Type-Options") != "nosniff" || h.Get("Referrer-Policy") != "no-referrer" {
			t.Errorf("%s: %v", path, h)
		}
	}
}

// fuzzSeeds are requests at the boundaries of valid input.
var fuzzSeeds = []struct{ method, path, body string }{
	{"POST", "/api/v1/acts", actJSON(1, nil)},
	{"GET", "/api/v1/categories/a%2Fb/acts", ""},
	{"POST", "/api/v1/acts/upvote", "[1e3]"},
	{"GET", "/api/v1/acts/1/image?w=20", ""},
	{"GET", "/api/v1/categories/%FF/acts", ""},
	{"DELETE", "/api/v1/users/%00", ""},
	{"DELETE", "/api/v1/categories/%00", ""},
	{"GET", "/api/v1/categories/%ff%00/acts/size", ""},
	{"POST", "/api/v1/categories", "[\"\xff\"]"},
	{"POST", "/api/v1/categories", `["\ud800"]`},
	{"POST", "/api/v1/users", `{"username":"` + "\xff\xfe" + `","password":"` + testPassword + `"}`},
	{"DELETE", "/api/v1/acts/-9223372036854775808", ""},
	{"GET", "/api/v1/categories/green/acts?start=-9223372036854775808&end=9223372036854775807", ""},
	{"GET", "/api/v1/acts/9223372036854775807/image", ""},
}

// checkNoServerError fails the test if the request gets a 5xx response.
func checkNoServerError(t *testing.T, s *Service, method, path, body string) {
	r, err := http.NewRequest(method, "http://h/", strings.NewReader(body))
	if err != nil || strings.HasSuffix(path, "_crash") {
		return
	}
	if r.URL, err = r.URL.Parse(path); err != nil {
		return
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	if w.Code >= 500 {
		t.Errorf("%s %q %q: %d %s", method, path, body, w.Code, w.Body)
	}
}

func FuzzActs(f *testing.F) {
	s := newTestService(f, Config{Data: f.TempDir()})
	for _, x := range fuzzSeeds {
		f.Add(x.method, x.path, x.body)
	}
	f.Fuzz(func(t *testing.T, method, path, body string) { checkNoServerError(t, s, method, path, body) })
}

func FuzzParseAct(f *testing.F) {
	f.Add([]byte(actJSON(1, nil)))
	f.Add([]byte(actJSON(1, map[string]any{"imgB64": "a\\/b="})))
	f.Fuzz(func(t *testing.T, b []byte) {
		a, photo, err := parseAct(b, maxPhoto)
		if err == nil && (a.ID < 0 || int64(len(photo)) != a.Photo.Size || a.At.IsZero() && a.Timestamp == "") {
			t.Errorf("accepted %+v", a)
		}
	})
}
