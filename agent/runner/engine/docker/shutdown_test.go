package docker

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"orch/agent/runner/engine"
)

// Docker 20.10 closes only its listener when it shuts down. A start that it then accepts can cost the port.
func TestEngineThatIsShuttingDownGetsNoStart(t *testing.T) {
	t.Parallel()
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}

	var starts atomic.Int32
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/start") {
			starts.Add(1)
			w.WriteHeader(http.StatusNoContent)
			return
		}
		w.Header().Set("Api-Version", "1.41")
		io.WriteString(w, "{}")
	})

	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: handler}}
	server.Start()
	defer server.Close()

	d, err := New("unix://" + socket)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()

	if err := d.start(t.Context(), "before"); err != nil {
		t.Fatal(err)
	}

	listener.Close()
	if err := d.start(t.Context(), "during"); !errors.Is(err, engine.ErrUnavailable) || starts.Load() != 1 {
		t.Errorf("error = %v after %d starts, want %v and only the first start", err, starts.Load(),
			engine.ErrUnavailable)
	}
}
