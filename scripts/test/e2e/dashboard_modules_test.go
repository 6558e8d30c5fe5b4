package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

// TestDashboardModules runs the unit tests of the dashboard's scripts. They need a browser, but no
// cluster.
func TestDashboardModules(t *testing.T) {
	runParallel(t)
	mux := http.NewServeMux()
	mux.Handle("/cmd/orchctl/ui/static/", http.FileServer(http.Dir("../../..")))
	mux.Handle("/testdata/", http.FileServer(http.Dir(".")))
	mux.HandleFunc("/{$}", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `<!doctype html><link rel="icon" href="data:,"><script type="module" src="/testdata/dashboard_modules.js"></script>`)
	})
	mux.HandleFunc("/api/logs", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"at": "2026-01-02T00:00:00Z", "service": "web", "line": "\u001b[31m%20000s"}`+"\n", "newest")
		for range 6000 {
			fmt.Fprintln(w, `{"at": "2026-01-01T00:00:00Z", "service": "web", "line": "older"}`)
		}
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)

	b := startBrowser(t)
	b.load(server.URL)
	b.waitFor("document.title === 'finished'")
	b.expectNoErrors(false)
}
