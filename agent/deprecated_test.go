package agent

import (
	"bytes"
	"crypto/rand"
	"log/slog"
	"os/exec"
	"strings"
	"testing"

	"orch/agent/engine"
)

func TestImageIDAsksTheEngine(t *testing.T) {
	n := &Node{images: &imageService{}, log: slog.New(slog.DiscardHandler)}
	image := "orch-agent-test:" + rand.Text()
	if got := n.ImageID(t.Context(), image); got != "" {
		t.Errorf("ImageID with the process engine = %q, want none", got)
	}
	if exec.Command("docker", "version").Run() != nil {
		t.Skip("needs a Docker Engine")
	}
	create := exec.Command("docker", "import", "-", image)
	create.Stdin = bytes.NewReader(make([]byte, 1024)) // an empty tar archive
	id, err := create.Output()
	if err != nil {
		t.Fatal(err)
	}
	defer exec.Command("docker", "rmi", image).Run()
	if n.images.docker, err = engine.NewDocker(""); err != nil {
		t.Fatal(err)
	}
	defer n.images.docker.Close()
	for name, want := range map[string]string{image: strings.TrimSpace(string(id)), image + "-missing": ""} {
		if got := n.ImageID(t.Context(), name); got != want {
			t.Errorf("ImageID(%s) = %q, want %q", name, got, want)
		}
	}
}
