package reboot

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"orch/fsm"
)

// initStat is /proc/1/stat up to the start time.
const initStat = "1 (systemd) S 0 1 1 0 -1 4194560 9 8 7 6 5 4 3 2 20 0 1 0 "

// testMachine has an order to reboot. The only systemctl in its PATH records the call.
type testMachine struct {
	Machine
	t     *testing.T
	state *fsm.State
}

func newTestMachine(t *testing.T) *testMachine {
	m := &testMachine{t: t, state: &fsm.State{Reboot: fsm.RollingReboot{
		RebootRequest: fsm.RebootRequest{ID: "r1", Nodes: []string{"n1"}, DeadlineMS: 1000}, Phase: fsm.RebootBooting, BootID: "first+17"}}}
	m.Machine = Machine{
		Self: "n1", Allowed: true, Root: t.TempDir(), Logger: slog.New(slog.DiscardHandler), Now: func() int64 { return 0 },
		View: func() *fsm.State { return m.state }, CatchUp: func(context.Context) error { return nil },
		Propose: func(_ context.Context, c fsm.Command) (_ any, err error) {
			m.state, _, err = fsm.Apply(m.state, 1, 1, 0, c)
			return nil, err
		},
	}
	t.Setenv("PATH", m.Root)
	m.write("systemctl", "#!/bin/sh\necho \"$@\" >>\"$0.calls\"")
	m.write("proc/sys/kernel/random/boot_id", "first")
	m.write("proc/1/stat", initStat+"17 4096")
	m.write("proc/self/cgroup", "0::/system.slice/orchd.service")
	return m
}

func (m *testMachine) write(name, content string) {
	file := filepath.Join(m.Root, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(content+"\n"), 0o700)); err != nil {
		m.t.Fatal(err)
	}
}

// run returns the calls of systemctl within a minute.
func (m *testMachine) run() string {
	synctest.Test(m.t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := m.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	return m.read("systemctl.calls")
}

func TestMachineRebootsOnceForACurrentOrder(t *testing.T) {
	if calls := newTestMachine(t).run(); calls != "reboot" {
		t.Errorf("calls = %q, want one reboot", calls)
	}
	for name, change := range map[string]func(*testMachine){
		"not allowed":      func(m *testMachine) { m.Allowed = false },
		"from a shell":     func(m *testMachine) { m.write("proc/self/cgroup", "0::/user.slice/user-0.slice/session-1.scope") },
		"already rebooted": func(m *testMachine) { m.write("proc/sys/kernel/random/boot_id", "second") },
		"same kernel":      func(m *testMachine) { m.write("proc/1/stat", initStat+"9017 4096") },
		"another node":     func(m *testMachine) { m.Self = "n2" },
		"too late":         func(m *testMachine) { m.Now = func() int64 { return 1000 } },
		"no leader":        func(m *testMachine) { m.CatchUp = func(context.Context) error { return errors.New("no leader") } },
		"withdrawn": func(m *testMachine) {
			m.CatchUp = func(context.Context) error { m.state.Reboot.Phase = fsm.RebootStopped; return nil }
		},
	} {
		m := newTestMachine(t)
		if change(m); m.run() != "" {
			t.Errorf("%s: the machine was rebooted", name)
		}
	}
}

func TestRefusalOfSystemdStopsTheReboot(t *testing.T) {
	m := newTestMachine(t)
	m.write("systemctl", "#!/bin/sh\necho 'Operation inhibited by APT' >&2; exit 1")
	m.run()
	if r := m.state.Reboot; r.Phase != fsm.RebootStopped || !strings.Contains(r.Reason, "inhibited by APT") {
		t.Errorf("reboot = %+v, want it stopped with systemd's message", r)
	}
}

func TestRebootReason(t *testing.T) {
	m := newTestMachine(t)
	m.write("proc/sys/kernel/osrelease", "6.12.1")
	for _, step := range []struct{ file, uptime, want string }{
		{"boot/vmlinuz-6.12.1", "9000.51", ""},
		{"boot/vmlinuz-0-rescue-1f", "9000.51", ""},
		{"boot/vmlinuz-6.12.2", "9000.51", "kernel 6.12.2 was installed"},
		{"boot/vmlinuz-6.12.2", "0.00", ""}, // it was there at the boot
		{"run/reboot-required", "0.00", "an updated package asks for it"},
	} {
		m.write(step.file, "")
		m.write("proc/uptime", step.uptime+" 1.00")
		if got := m.rebootReason(); got != step.want {
			t.Errorf("with %s after %s s: reason = %q, want %q", step.file, step.uptime, got, step.want)
		}
	}
}
