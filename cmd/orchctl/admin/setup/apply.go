package setup

import (
	"bytes"
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/cmd/orchctl/cli/ssh"
	"orch/fsm/appspec"
)

//go:embed install.sh
var installScript string

func (r *runner) apply(ctx context.Context, p plan) (Cluster, error) {
	c := Cluster{Routes: map[string]ssh.Route{}, WireGuard: p.wireGuard, Public: p.public}
	r.noteDownServices()

	if err := r.upgradeStopped(ctx, p.start); err != nil {
		return c, err
	}
	for _, m := range p.upgrade {
		if err := r.upgrade(ctx, m); err != nil {
			return c, err
		}
	}

	if err := forEach(r.machines, func(m *machine) error { return r.prepare(ctx, m) }); err != nil {
		return c, err
	}
	if err := forEach(r.machines, func(m *machine) error { return m.syncInstallation(ctx) }); err != nil {
		return c, err
	}
	if err := r.formCluster(ctx, p); err != nil {
		return c, err
	}

	first := r.machines[0]
	if err := first.query(ctx, &c.Status, "status"); err != nil {
		return c, err
	}

	if slices.Contains(p.start, first) { // it could not tell before
		var t tunnel
		if err := first.query(ctx, &t, "wireguard", "status"); err != nil {
			return c, err
		}
		c.WireGuard = t.isOn()
	}

	for _, m := range r.machines {
		c.Routes[m.peerIP()+apiPort] = ssh.Route{Target: m.target, Addr: m.bindIP() + apiPort}
		if m.runsCompose || m.deferPorts {
			c.ComposeTargets = append(c.ComposeTargets, m.target)
		}
	}

	// The login comes before the last check, because the user needs it to repair a cluster.
	r.progress(first, "logging in")

	err := r.cfg.Login(ctx, c, func(user string) ([]byte, error) {
		return first.orchctl(ctx, nil, "grant", user, "--role", "admin", "--out", "-")
	})
	if err != nil {
		return c, fmt.Errorf("log in: %w", err)
	}

	return c, forEach(r.machines, func(m *machine) error { return r.waitUntilHealthy(ctx, m, r.release.version) })
}

// step announces a script and runs it.
func (r *runner) step(ctx context.Context, m *machine, what string, input io.Reader, script string, args ...string) error {
	r.progress(m, what)
	defer r.reportStep(m, what)()

	if _, err := m.run(ctx, input, script, args...); err != nil {
		return fmt.Errorf("%s: %s: %w", m.target, what, err)
	}
	return nil
}

// query runs orchctl on the machine and decodes its output.
func (m *machine) query(ctx context.Context, into any, args ...string) error {
	out, err := m.orchctl(ctx, nil, append(args, "-o", "json")...)
	if err == nil {
		err = json.Unmarshal(out, into)
	}
	if err != nil {
		return fmt.Errorf("%s: %s: %w", m.target, args[0], err)
	}
	return nil
}

func (r *runner) installPackage(ctx context.Context, m *machine) error {
	content, err := os.ReadFile(r.release.files[m.platform()])
	if err != nil {
		return err
	}
	return r.step(ctx, m, "uploading and installing orch "+r.release.version, bytes.NewReader(content),
		packageManagerScript+installScript, m.format, "orch", checksum(content))
}

// upgrade also checks health beforehand, so that a repeated run does not go past an unhealthy node.
func (r *runner) upgrade(ctx context.Context, m *machine) error {
	err := r.waitUntilHealthy(ctx, m, "")
	if err != nil {
		return err
	}
	if m.installed == r.release.version {
		err = r.step(ctx, m, "reloading orchd", nil, "systemctl reload orchd")
	} else {
		err = r.installPackage(ctx, m)
	}
	if err != nil {
		return err
	}
	return r.waitUntilHealthy(ctx, m, r.release.version)
}

// prepare installs what the machine lacks, and starts orchd on a new one.
func (r *runner) prepare(ctx context.Context, m *machine) error {
	if len(m.packages) > 0 {
		args := append([]string{m.format}, m.packages...)
		if err := r.step(ctx, m, "installing "+strings.Join(m.packages, " "), nil, packageManagerScript+installScript, args...); err != nil {
			return err
		}
	}

	if m.isMember() {
		return nil
	}

	if m.uploadRestic {
		binary := r.restic[m.platform().arch]
		if err := r.step(ctx, m, "installing "+resticPath, bytes.NewReader(binary), installResticScript, checksum(binary)); err != nil {
			return err
		}
	}

	if err := r.configureDeferral(ctx, m); err != nil {
		return err
	}

	if len(m.newOptions) > 0 {
		if err := r.writeOptions(ctx, m); err != nil {
			return err
		}
	}

	if m.installed != r.release.version {
		if err := r.installPackage(ctx, m); err != nil {
			return err
		}
	}

	if err := r.serveAllAddresses(ctx, m); err != nil {
		return err
	}

	// An orchd from an earlier attempt may still have other flags or another host name.
	return r.step(ctx, m, "starting orchd", nil,
		"systemctl -q enable --now docker; docker version >/dev/null && systemctl -q enable orchd && systemctl restart orchd")
}

// syncInstallation writes the programs, options and enabled units to disk. Without them, the node would not
// start after a power cut.
func (m *machine) syncInstallation(ctx context.Context) error {
	if _, err := m.run(ctx, nil, "sync --file-system /etc /usr /usr/local /var"); err != nil {
		return fmt.Errorf("%s: write the installation to disk: %w", m.target, err)
	}
	return nil
}

func (r *runner) formCluster(ctx context.Context, p plan) error {
	first, timeout := r.machines[0], "--timeout="+r.cfg.Wait.String()
	if !first.isMember() {
		if err := r.step(ctx, first, "creating the cluster", nil, orchctlScript, "init", timeout); err != nil {
			return err
		}
	}

	// Before the joins, so that no request reaches a new node in plain text.
	if p.wireGuard {
		what := "turning on WireGuard"
		if first.wireGuardOn {
			what = "checking WireGuard"
		}
		if err := r.step(ctx, first, what, nil, orchctlScript, "wireguard", "on", timeout); err != nil {
			return err
		}
	}

	if p.plainText {
		err := r.step(ctx, first, "leaving WireGuard off", nil, orchctlScript, "wireguard", "off", timeout)
		if err != nil {
			return err
		}
	}

	for _, m := range p.add {
		if m == first {
			continue
		}

		token, err := first.joinToken(ctx)
		if err != nil {
			return err
		}

		err = r.step(ctx, m, "joining the cluster", strings.NewReader(token), orchctlScript, "join", first.peerIP()+apiPort, timeout)
		if err != nil {
			return err
		}
	}

	return nil
}

// minTokenLife is how long a token must remain valid to be used for a join.
const minTokenLife = 10 * time.Minute

// joinToken keeps a valid token, because another user may be about to use it.
func (m *machine) joinToken(ctx context.Context) (string, error) {
	var t api.JoinToken
	err := m.query(ctx, &t, "token", "show")
	if err != nil || t.Uses == 0 || time.Until(t.Expires) < minTokenLife {
		err = m.query(ctx, &t, "token", "rotate", "--ttl", "1h", "--uses", "1")
	}
	return t.Token, err
}

// waitUntilHealthy waits until the node reports no problem and, if version is set, runs it.
func (r *runner) waitUntilHealthy(ctx context.Context, m *machine, version string) error {
	err := r.waitUntil(ctx, m, "it is healthy", func() error { return m.checkHealth(ctx, version, r.down) })
	if err != nil {
		return err
	}

	r.warnOfImpairments(m)
	r.progress(m, "healthy, runs orch "+ssh.Printable(m.runningVersion()))
	return nil
}

// waitUntil repeats a check of a node's health until it passes.
func (r *runner) waitUntil(ctx context.Context, m *machine, what string, check func() error) error {
	deadline := time.Now().Add(r.cfg.Wait)
	defer r.reportStep(m, "checking that "+what)()

	for attempt := 0; ; attempt++ {
		err := check()
		switch {
		case err == nil:
			return nil
		case time.Now().After(deadline):
			return fmt.Errorf("%s: not healthy after %s: %w", m.target, appspec.FormatDuration(r.cfg.Wait), err)
		case attempt == 0:
			r.progress(m, "waiting until "+what)
		}

		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(time.Second):
		}
	}
}

func (m *machine) checkHealth(ctx context.Context, version string, down []string) error {
	m.status = nil
	if err := m.query(ctx, &m.status, "status"); err != nil {
		return err
	}
	// If a new release fails to start, the old one keeps running, and is healthy.
	if running := m.runningVersion(); version != "" && running != version {
		return fmt.Errorf("it runs orch %q instead of %s: see 'journalctl -u orchd' there", running, version)
	}
	if onlyServicesDown(*m.status, down, m.nodeID()) {
		return nil
	}
	_, err := m.run(ctx, nil, orchctlScript+" >&2", "status", "--check")
	return err
}
