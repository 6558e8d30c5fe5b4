// Package reboot is a node's part in a rolling reboot: it checks a user's request, observes the
// cluster for the leader's plan in package control, and reboots its own machine when the state says so.
package reboot

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"orch/agent/api"
	"orch/agent/lib/backoff"
	"orch/agent/lib/disk"
	"orch/fsm"
)

const (
	checkInterval = 2 * time.Second
	// attemptTimeout limits catching up with the leader and calling systemctl.
	attemptTimeout = time.Minute
)

// Machine reports on the machine of this node, and reboots it.
type Machine struct {
	Self string
	// Allowed is set by the packaged unit.
	Allowed bool
	Root    string // of the file system
	View    func() *fsm.State
	Now     func() int64 // cluster time, ms
	// CatchUp returns when View has everything that was committed before the call.
	CatchUp func(context.Context) error
	Propose func(context.Context, fsm.Command) (any, error)
	Logger  *slog.Logger

	boot atomic.Value // api.Boot
}

// Boot returns the latest report.
func (m *Machine) Boot() api.Boot {
	boot, _ := m.boot.Load().(api.Boot)
	return boot
}

// Run keeps the report current and obeys an order to reboot, until ctx is done. It does nothing
// outside the packaged unit: a variable can be inherited, as by 'orchctl dev up', but a cgroup cannot.
func (m *Machine) Run(ctx context.Context) error {
	id := disk.BootID(m.Root)
	if !m.Allowed || id == "" || !strings.Contains(m.read("proc/self/cgroup")+"\n", "/system.slice/orchd.service\n") {
		return nil
	}

	obeyed := "" // the ID of a reboot
	ordered := func() bool {
		r := m.View().Reboot
		isForThisBoot := r.Phase == fsm.RebootBooting && r.Node() == m.Self && r.BootID == id
		return isForThisBoot && r.ID != obeyed && m.Now() < r.Deadline()
	}

	for {
		m.boot.Store(api.Boot{ID: id, RebootReason: m.rebootReason()})
		attemptCtx, cancel := context.WithTimeout(ctx, attemptTimeout)
		// A node that replays its log may see an order that has been withdrawn since.
		if order := m.View().Reboot.ID; ordered() && m.CatchUp(attemptCtx) == nil && ordered() && m.reboot(attemptCtx, order) {
			obeyed = order
		}

		cancel()
		if !backoff.Sleep(ctx, checkInterval) {
			return nil
		}
	}
}

// reboot asks systemd to reboot, and stops the rolling reboot if systemd refuses.
func (m *Machine) reboot(ctx context.Context, order string) (accepted bool) {
	m.Logger.Info("rebooting the machine, as requested by 'orchctl node reboot'")
	output, err := exec.CommandContext(ctx, "systemctl", "reboot").CombinedOutput()
	if err == nil || ctx.Err() != nil { // the shutdown may reach orchd before systemctl exits
		return true
	}
	reason := fmt.Sprintf("'systemctl reboot' failed (%v): %s", err, bytes.Join(bytes.Fields(output), []byte(" ")))
	stop := fsm.StopReboot{ID: order, Node: m.Self, Reason: reason, Code: fsm.CauseOther}
	if _, err := m.Propose(ctx, stop); err != nil {
		m.Logger.Warn("failed to reboot, and to report that; retrying", "cause", reason, "reason", err)
	}
	return false
}

// rebootReason returns why the machine needs a reboot, or "". Not every distribution writes
// /run/reboot-required, so it also looks for another kernel that was installed since the boot.
func (m *Machine) rebootReason() string {
	uptime, _, _ := strings.Cut(m.read("proc/uptime"), " ")
	up, _ := time.ParseDuration(uptime + "s")
	kernels, _ := filepath.Glob(filepath.Join(m.Root, "boot/vmlinuz-[1-9]*")) // not vmlinuz-0-rescue
	for _, file := range kernels {
		var info unix.Stat_t // the modification time is that of the package's build
		release := strings.TrimPrefix(filepath.Base(file), "vmlinuz-")
		if release != m.read("proc/sys/kernel/osrelease") && unix.Stat(file, &info) == nil && time.Since(time.Unix(info.Ctim.Unix())) < up {
			return "kernel " + release + " was installed"
		}
	}
	if _, err := os.Stat(filepath.Join(m.Root, "run/reboot-required")); err == nil {
		return "an updated package asks for it"
	}
	return ""
}

// read returns "" for a file that cannot be read.
func (m *Machine) read(name string) string {
	content, _ := os.ReadFile(filepath.Join(m.Root, name))
	return string(bytes.TrimSpace(content))
}

// Notes names the nodes that need a reboot, for 'orchctl status'.
func Notes(v *fsm.State, reports map[string]api.Report) (notes []fsm.CodedNote) {
	for _, n := range v.Nodes {
		if reason := reports[n.ID].Boot.RebootReason; reason != "" && !v.Reboot.Active() {
			notes = append(notes, fsm.CodedNote{Code: "reboot-needed", Subjects: []fsm.Cause{{Node: n.ID}},
				Message: fmt.Sprintf("node %s needs a reboot, because %s: run 'orchctl node reboot %[1]s'", n.ID, reason)})
		}
	}
	return notes
}
