package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"orch/scripts/test/machines"
)

// fixture is a machine configuration that a fault requires. It is set up before the load starts and
// torn down after the final state has been collected.
type fixture struct {
	testBuild        bool     // copy the test build to each machine first
	setUp, tearDown  string   // commands to run on each machine
	specReplacements []string // old and new pairs to replace in the service's spec; the service is recreated

	deploy, remove func(*Harness, context.Context) error // for further services
	visitsShop     bool                                  // clients also send requests to shopHost
}

const (
	installTestBuild = "ln -f " + testBuildFile + " /usr/bin/orchd; systemctl reload orchd"
	keepPackaged     = "[ -e /usr/lib/orchd.packaged ] || ln /usr/bin/orchd /usr/lib/orchd.packaged"
	installPackaged  = "ln -f /usr/lib/orchd.packaged /usr/bin/orchd; rm /usr/lib/orchd.packaged; systemctl reload orchd"
)

var (
	testBuildAvailable = &fixture{testBuild: true, setUp: keepPackaged, tearDown: installPackaged}
	testBuild          = &fixture{testBuild: true, setUp: keepPackaged + "; " + installTestBuild, tearDown: installPackaged}
	smallDisk          = &fixture{
		setUp: `systemctl stop orchd; cd /var/lib; chaostool compact orchd/raft.db; mv orchd orchd.large; mkdir orchd; mount -t tmpfs -o size=200m,mode=700 small orchd
mkdir -p -m 700 orchd.large/volumes orchd/volumes; mount --bind orchd.large/volumes orchd/volumes
` + moveData("orchd", "orchd.large") + "; systemctl start orchd",
		tearDown: "systemctl stop orchd; cd /var/lib; " + moveData("orchd.large", "orchd") + "; umount -lR orchd; rmdir orchd; mv orchd.large orchd; systemctl start orchd",
	}
	// Each machine runs the registry on its loopback address, for which Docker does not require
	// TLS.
	fromRegistry = &fixture{
		setUp: `echo '{version: 0.1, storage: {inmemory: {}}, http: {addr: "127.0.0.1:5000"}}' >/run/registry.yaml
` + backgroundCommand("registry") + "docker-registry serve /run/registry.yaml; docker tag " + containerImage + " 127.0.0.1:5000/acts:1; " +
			retryCommand("docker push -q 127.0.0.1:5000/acts:1") + "; docker rmi 127.0.0.1:5000/acts:1",
		tearDown:         "systemctl stop registry",
		specReplacements: []string{"acts:latest", "127.0.0.1:5000/acts:1"},
	}
	// The clients send 3,600 requests per window, in the middle of the range for five containers.
	autoscaling = &fixture{specReplacements: []string{"requests_per_container: 1000000", "requests_per_container: 800, window: 30s"}}
	// With so little CPU, two cores can send ten times as many requests as the containers can handle.
	// Like any server with few workers, they then need max_in_flight. The manual's value for one worker
	// keeps the requests that a container holds within the flood's timeout, also on a slow machine.
	cpuLimited = &fixture{specReplacements: []string{
		"debug_headers:", "resources: {cpus: 0.01}\nmax_in_flight: 2\nhealth: {start_timeout: 1m}\ndebug_headers:",
	}}
)

// moveData returns a command that moves a node's data, except for its volumes.
func moveData(to, from string) string {
	return "find " + from + " -mindepth 1 -maxdepth 1 ! -name volumes ! -name 'left-*' ! -name 'set-aside-*' -exec mv -t " + to + " {} +"
}

// applyCommand returns a command that applies the service's spec with the given replacements.
func applyCommand(flags string, pairs ...string) string {
	return "orchctl apply --yes " + flags + " -f - <<END\n" + strings.NewReplacer(pairs...).Replace(serviceSpec) + "END"
}

// recreateService deletes and recreates the service, which clears its request counts and
// containers.
func recreateService(pairs ...string) action {
	return shellAction("orchctl delete --yes " + serviceName + "; " + retryCommand("! orchctl history "+serviceName+" &>/dev/null") + "\n" + applyCommand("--wait 3m", pairs...))
}

// requiredFixtures returns the distinct fixtures that a schedule needs.
func requiredFixtures(steps []Step) (all []*fixture) {
	for _, s := range steps {
		for _, need := range s.Fault.fixtures {
			if !slices.Contains(all, need) {
				all = append(all, need)
			}
		}
	}
	return all
}

// ErrNotReady means that the cluster was unhealthy before a case, usually because of the previous
// one.
var ErrNotReady = errors.New("cluster is not ready before the first fault")

// withFixtures sets up the fixtures, calls f, and tears them down.
func (h *Harness) withFixtures(ctx context.Context, all []*fixture, f func() error) (err error) {
	if err := h.waitReady(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	if len(all) == 0 {
		return f()
	}
	first, teardownCtx := all[0], context.WithoutCancel(ctx)
	if first.testBuild {
		if err := h.copyTestBuild(ctx); err != nil {
			return err
		}
	}
	setUp := shellAction(first.setUp).then((*machines.Machine).Sync)
	tearDown := shellAction(first.tearDown).then((*machines.Machine).Sync)
	for _, m := range h.Machines {
		if err := setUp(m, ctx); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, tearDown(m, teardownCtx)) }()
	}
	if first.specReplacements != nil {
		defer func() { err = errors.Join(err, recreateService()(h.Machines[0], teardownCtx)) }()
		if err := recreateService(first.specReplacements...)(h.Machines[0], ctx); err != nil {
			return err
		}
	}
	if first.deploy != nil {
		defer func() { err = errors.Join(err, first.remove(h, teardownCtx)) }()
		if err := first.deploy(h, ctx); err != nil {
			return err
		}
	}
	return h.withFixtures(ctx, all[1:], f)
}

// WithProfile switches the nodes to a timing profile while f runs. An empty profile keeps that of
// deploy/aws.
func (h *Harness) WithProfile(ctx context.Context, profile string, f func() error) error {
	if profile == "" {
		return f()
	}
	return h.withFixtures(ctx, []*fixture{{
		setUp:    `sed -i.before -E 's/--profile \w+/--profile ` + profile + `/' /etc/default/orchd; systemctl reload orchd`,
		tearDown: "mv /etc/default/orchd.before /etc/default/orchd; systemctl reload orchd",
	}}, f)
}
