package docker

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/runner/engine"
)

func TestWritableCopyBelongsToTheContainersUser(t *testing.T) {
	b, d := dockerFixture(t), newTestDocker(t)
	s := b.Spec(t)
	withShell(t, &s)
	dir := filepath.Join(t.TempDir(), "container")
	t.Cleanup(func() { mustAll(t, d.RemoveAll(context.Background(), dir)) })
	source := filepath.Join(dir, "copy")
	mustAll(t, os.MkdirAll(filepath.Join(source, "sub"), 0o700), os.WriteFile(filepath.Join(source, "sub", "key"), []byte("x"), 0o600))
	s.User, s.OwnedFiles = "4242", []engine.OwnedFile{{Path: source, UnlessRoot: true, KeepModes: true}}
	s.Mounts = append(s.Mounts, engine.Mount{Source: source, Target: "/conf", Copy: true})
	c := b.MustRun(t, s)
	got, err := d.Exec(t.Context(), c.ID, []string{"sh", "-c", "cd /conf/sub && touch new && cat key && stat -c ' %a %u' key"})
	if want := "x 600 4242"; err != nil || strings.TrimSpace(got.Output) != want {
		t.Errorf("output = %q, %v; want %q", got.Output, err, want)
	}
}
