//go:build linux

package dev

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"orch/cmd/orchctl/cli"
)

func TestDockerDesktopGetsProcesses(t *testing.T) {
	desktop := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Api-Version", "1.47")
		io.WriteString(w, `{"OperatingSystem": "Docker Desktop"}`)
	}))
	defer desktop.Close()
	t.Setenv("DOCKER_HOST", "tcp://"+desktop.Listener.Addr().String())

	var out strings.Builder
	d := &devCluster{Session: &cli.Session{Stdout: &out}}
	if err := d.chooseEngine(t.Context(), engineDocker); err == nil || !strings.Contains(err.Error(), "Desktop") {
		t.Errorf("--engine docker = %v, want a refusal with the reason", err)
	}

	err := d.chooseEngine(t.Context(), "")
	if err != nil || d.engine != engineProcess || !strings.Contains(out.String(), "Desktop") {
		t.Errorf("engine = %q, %v, with output %q; want processes and the reason", d.engine, err, &out)
	}
}
