package setup

import (
	"context"
	"regexp"
	"slices"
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
	if m.processVersion == "" || !isOldRelease(m.processVersion) {
		return
	}
	m.report("orchd %s is running, and a rolling upgrade needs 1.0.0 or later: either upgrade all nodes with the "+
		"orchctl and packages of 1.0.0 first, or run %s on all nodes and repeat this command (docs/upgrading.md)",
		m.processVersion, m.asRoot("systemctl stop orchd.socket orchaws orchd"))
}

func (m *machine) isStoppedMember() bool {
	return m.isMember() && m.stopped && m.status == nil && m.installed != ""
}

// membersToStart returns the members that were stopped for an upgrade. If all are stopped, the installed release does
// not matter, because an interrupted run may have replaced it.
func membersToStart(machines []*machine) []*machine {
	someRun := slices.ContainsFunc(machines, func(m *machine) bool { return m.isMember() && !m.isStoppedMember() })

	var stopped []*machine
	for _, m := range machines {
		if m.isStoppedMember() && (!someRun || isOldRelease(m.installed)) {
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

	return forEach(machines, func(m *machine) error { return r.waitUntilHealthy(ctx, m, r.release.version) })
}
