package docker

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"orch/agent/runner/engine"
)

// Docker ignores the option z on a host without SELinux, so there this test checks everything
// except the labels.
func TestSELinuxBinds(t *testing.T) {
	b := newVolumeFixture(t, "USER app", "VOLUME /store/data")
	mustAll(t, b.d.Ping(t.Context()))
	b.d.selinux = true
	s, config := b.rowSpec(t, "1", "/store"), filepath.Join(t.TempDir(), "config")
	mustAll(t, os.WriteFile(config, []byte("setting"), 0o644))
	s.Mounts = append(s.Mounts, engine.Mount{Source: config, Target: "/store/config", ReadOnly: true},
		engine.Mount{Source: config, Target: "/store/users", MustExist: true, ReadOnly: true})
	c := b.serve(t, s)
	wantInContainer(t, s, "/store/config", "setting")
	wantInContainer(t, s, "/store/users", "setting")
	writeInContainer(t, s, "/store/data/note", "kept")
	wantOnHost(t, b.path("data", "note"), "kept")
	found, err := b.d.api().ContainerInspect(t.Context(), c.ID)
	mustAll(t, err)
	for _, m := range found.Mounts {
		if labelled := slices.Contains(strings.Split(m.Mode, ","), "z"); m.Type == "bind" &&
			labelled == strings.HasSuffix(m.Destination, "/users") {
			t.Errorf("%s has the options %q; want z on every bind but the user's own", m.Destination, m.Mode)
		}
	}

	// The volume moves away between the creation of a container and its start.
	mustAll(t, b.Kill(t.Context(), c.ID))
	s.WaitForSlot = func() error { return os.Rename(b.path(), b.path()+"-moved") }
	if _, err := b.Run(t.Context(), s); err == nil || !isMissing(b.path()) {
		t.Errorf("without its volume: error %v, directory missing: %t; want an error and no new directory", err, isMissing(b.path()))
	}
}
