package setup

import (
	"context"
	"errors"
	"regexp"
	"slices"

	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/ssh"
)

var (
	numberedVersionRE = regexp.MustCompile(`^v?[1-9].*\.`)
	firstCandidateRE  = regexp.MustCompile(`^v?1\.0\.0[~-]`)
)

// isOldRelease reports whether a version is before 1.0.0, from which a rolling upgrade starts. Those releases print
// 0.DATE+HASH, or only the hash of their commit. The package's preinstall.sh has the same rule.
func isOldRelease(version string) bool {
	return !numberedVersionRE.MatchString(version) || firstCandidateRE.MatchString(version)
}

func (m *machine) checkRunningRelease() {
	if running := m.runningOldRelease(); running != "" {
		m.report("%s, and a rolling upgrade needs 1.0.0 or later: either upgrade all nodes with the orchctl and "+
			"packages of 1.0.0 first, or run %s on all nodes and repeat this command with all (docs/upgrading.md)",
			running, m.asRoot("systemctl stop orchd.socket orchaws orchd"))
	}
}

// runningOldRelease describes an old orchd on the machine or on its peers, which the user may not have named.
func (m *machine) runningOldRelease() string {
	if m.processVersion != "" && isOldRelease(m.processVersion) {
		return "orchd " + m.processVersion + " is running"
	}
	if m.status == nil {
		return ""
	}

	for _, n := range m.status.Nodes {
		if n.Level > 0 && n.Level < cli.OldestNodeLevel {
			return ssh.Printable("node " + n.ID + " runs orchd " + n.Version)
		}
	}
	return ""
}

func (m *machine) isStoppedMember() bool {
	return m.isMember() && m.stopped && m.status == nil && m.installed != ""
}

// membersToStart returns the members that were stopped for an upgrade to version. An interrupted run may have
// installed that already, and started some of the others.
func membersToStart(machines []*machine, version string) []*machine {
	someRun := slices.ContainsFunc(machines, func(m *machine) bool { return m.isMember() && !m.isStoppedMember() })
	hasOldLevel := slices.ContainsFunc(machines, func(m *machine) bool {
		return m.status != nil && m.isMember() && m.status.Upgrade.Level < cli.OldestNodeLevel
	})

	var stopped []*machine
	for _, m := range machines {
		isUpgrading := !someRun || isOldRelease(m.installed) || (hasOldLevel && m.installed == version)
		if m.isStoppedMember() && isUpgrading {
			stopped = append(stopped, m)
		}
	}
	return stopped
}

// startScript starts the socket first, because systemd refuses to start it beside a running orchd.
const startScript = `set -e
if systemctl -q is-enabled orchd.socket; then systemctl start orchd.socket; fi
systemctl start orchd
if systemctl -q is-enabled orchaws; then systemctl start --no-block orchaws; fi`

// upgradeStopped installs on all machines before it starts any. The others would take a late node for lost, and
// replace its containers and volumes.
func (r *runner) upgradeStopped(ctx context.Context, machines []*machine) error {
	install := func(m *machine) error {
		if m.installed == r.release.version {
			return nil
		}
		return r.installPackage(ctx, m)
	}
	if err := forEach(machines, install); err != nil {
		return err
	}

	start := func(m *machine) error { return r.step(ctx, m, "starting orchd", nil, startScript) }
	if err := forEach(machines, start); err != nil {
		return err
	}

	// Containers keep their state while the nodes are stopped, so these services were down before.
	if first := r.machines[0]; slices.Contains(machines, first) {
		if err := r.waitUntil(ctx, first, "it has a leader", func() error { return first.checkLeader(ctx) }); err != nil {
			return err
		}
		r.noteDownServices()
	}

	return forEach(machines, func(m *machine) error { return r.waitUntilHealthy(ctx, m, r.release.version) })
}

func (m *machine) checkLeader(ctx context.Context) error {
	m.status = nil
	if err := m.query(ctx, &m.status, "status"); err != nil {
		return err
	}
	if m.status.Leader == "" {
		return errors.New("there is no leader: name a majority of the nodes")
	}
	return nil
}
