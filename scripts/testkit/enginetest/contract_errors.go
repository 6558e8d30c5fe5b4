package enginetest

import (
	"errors"
	"io"
	"net"
	"testing"

	"orch/agent/runner/engine"
	"orch/scripts/testkit/testutil"
)

func testPortHeldByContainer(t *testing.T, b Fixture) {
	holder := b.Spec(t)
	b.MustRun(t, holder)
	WaitForHello(t, HostAddr(holder), holder.Name)
	s := holder
	s.Name += "-second"
	t.Cleanup(func() { b.MustKill(t, s.Name) })
	if _, err := b.Run(t.Context(), s); !errors.Is(err, engine.ErrPortTaken) {
		t.Fatalf("run on a container's port: %v; want ErrPortTaken", err)
	}
	b.WantRemoved(t, s.Name) // the name is not left in use
}

func testPortHeldByProcess(t *testing.T, b Fixture) {
	s := b.Spec(t)
	l, err := net.Listen("tcp", HostAddr(s))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if _, err := b.Run(t.Context(), s); !errors.Is(err, engine.ErrPortTaken) {
		t.Fatalf("run on a process's port: %v; want ErrPortTaken", err)
	}
	b.WantRemoved(t, s.Name)
	l.Close()
	b.MustRun(t, s)
	WaitForHello(t, HostAddr(s), s.Name)
}

func testNoImage(t *testing.T, b Fixture) {
	s := b.Spec(t)
	if ok, err := b.HasImage(t.Context(), s.Image); !ok || err != nil {
		t.Fatalf("has image: %v, %v", ok, err)
	}
	s.Image = "orch-engine-test:not-" + Service.RunID
	if ok, err := b.HasImage(t.Context(), s.Image); ok || err != nil {
		t.Fatalf("has an image that is not there: %v, %v", ok, err)
	}
	if _, err := b.Run(t.Context(), s); !errors.Is(err, engine.ErrNoImage) {
		t.Fatalf("run of no image: %v; want ErrNoImage", err)
	}
	b.WantRemoved(t, s.Name)
}

func testNameHeldByForeignContainer(t *testing.T, b Fixture) {
	s := b.Spec(t)
	c := b.MustRun(t, s)
	other := s
	other.Labels = map[string]string{"orch.test": Service.RunID, "case": "foreign"}
	other.HostPort = testutil.ReservePort()
	if _, err := b.Run(t.Context(), other); !errors.Is(err, engine.ErrNameTaken) {
		t.Fatalf("run with a foreign container's name: %v; want ErrNameTaken", err)
	}
	if b.State(t, c.ID) != "running" {
		t.Fatal("the foreign container is no longer running")
	}
}

func testInvalidSpecs(t *testing.T, b Fixture) {
	for what, change := range map[string]func(*engine.Spec){
		"no publish address":  func(s *engine.Spec) { s.HostIP = "" },
		"all addresses":       func(s *engine.Spec) { s.HostIP = "0.0.0.0" },
		"all addresses, v6":   func(s *engine.Spec) { s.HostIP = "::" },
		"all, mapped into v6": func(s *engine.Spec) { s.HostIP = "::ffff:0.0.0.0" },
		"a host name":         func(s *engine.Spec) { s.HostIP = "localhost" },
		"not a local address": func(s *engine.Spec) { s.HostIP = "192.0.2.1" },
		"no port":             func(s *engine.Spec) { s.HostPort = 0 },
		"a path as its name":  func(s *engine.Spec) { s.Name = "../" + s.Name },
		"a relative volume":   func(s *engine.Spec) { s.Mounts = []engine.Mount{{Source: "here", Target: "/data"}} },
	} {
		s := b.Spec(t)
		change(&s)
		c, err := b.Run(t.Context(), s)
		if err == nil {
			t.Errorf("%s: ran as %+v", what, c)
			b.MustKill(t, c.ID)
		}
	}
	if list, err := b.List(t.Context(), map[string]string{"orch.test": Service.RunID, "case": t.Name()}); err != nil || len(list) != 0 {
		t.Fatalf("refused specs left %+v, %v", list, err)
	}
}

func testNotFound(t *testing.T, b Fixture) {
	if err := b.Ping(t.Context()); err != nil {
		t.Fatal(err)
	}
	b.WantRemoved(t, "orch-engine-missing")
	if err := b.Logs(t.Context(), "orch-engine-missing", engine.Output{Follow: true}, io.Discard); !errors.Is(err, engine.ErrNotFound) {
		t.Fatalf("logs of a missing container: %v; want ErrNotFound", err)
	}
}
