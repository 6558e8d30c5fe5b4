package images

import (
	"bytes"
	"crypto/rand"
	"log/slog"
	"os/exec"
	"strings"
	"testing"

	"orch/agent/runner/engine/docker"
	"orch/scripts/testkit/testutil"
)

func TestLocalIDAsksTheEngine(t *testing.T) {
	s := &Service{log: slog.New(slog.DiscardHandler)}
	image := "orch-agent-test:" + rand.Text()
	if got := s.LocalID(t.Context(), image); got != "" {
		t.Errorf("LocalID with the process engine = %q, want none", got)
	}
	testutil.SlowTier(t)
	if exec.Command("docker", "version").Run() != nil {
		testutil.Missing(t, "needs a Docker Engine")
	}
	create := exec.Command("docker", "import", "-", image)
	create.Stdin = bytes.NewReader(make([]byte, 1024)) // an empty tar archive
	id, err := create.Output()
	if err != nil {
		t.Fatal(err)
	}
	defer exec.Command("docker", "rmi", image).Run()
	if s.docker, err = docker.New(""); err != nil {
		t.Fatal(err)
	}
	defer s.docker.Close()
	for name, want := range map[string]string{image: strings.TrimSpace(string(id)), image + "-missing": ""} {
		if got := s.LocalID(t.Context(), name); got != want {
			t.Errorf("LocalID(%s) = %q, want %q", name, got, want)
		}
	}
}
