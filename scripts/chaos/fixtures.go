package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// fixture is how the machines must be for a fault to be made. It is no fault itself: it is there
// before the load begins, and goes when all has been looked at.
type fixture struct {
	testBuild        bool     // is brought to each machine first
	setUp, tearDown  string   // lines for each machine
	specReplacements []string // what is replaced in the service's file, in pairs; the service begins anew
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
	// Each machine has the registry on its loopback address, where an engine asks for no TLS.
	fromRegistry = &fixture{
		setUp: `echo '{version: 0.1, storage: {inmemory: {}}, http: {addr: "127.0.0.1:5000"}}' >/run/registry.yaml
` + backgroundCommand("registry") + "docker-registry serve /run/registry.yaml; docker tag " + containerImage + " 127.0.0.1:5000/acts:1; " +
			retryCommand("docker push -q 127.0.0.1:5000/acts:1") + "; docker rmi 127.0.0.1:5000/acts:1",
		tearDown:         "systemctl stop registry",
		specReplacements: []string{"acts:latest", "127.0.0.1:5000/acts:1"},
	}
	// The clients make 3,600 requests in such a window: the middle of what calls for five containers.
	autoscaling = &fixture{specReplacements: []string{"requests_per_container: 1000000", "requests_per_container: 800, window: 30s"}}
	// Two cores can make ten times the requests that such containers answer.
	cpuLimited = &fixture{specReplacements: []string{"debug_headers:", "resources: {cpus: 0.01}\nhealth: {start_timeout: 1m}\ndebug_headers:"}}
)

// moveData is a line that moves what a node needs, but for its volumes.
func moveData(to, from string) string {
	return "find " + from + " -mindepth 1 -maxdepth 1 ! -name volumes ! -name 'left-*' ! -name 'set-aside-*' -exec mv -t " + to + " {} +"
}

// applyCommand is a line that applies the service's file, with pairs of words replaced in it.
func applyCommand(flags string, pairs ...string) string {
	return "orchctl apply --yes " + flags + " -f - <<END\n" + strings.NewReplacer(pairs...).Replace(serviceSpec) + "END"
}

// recreateService has the service begin without counts and containers.
func recreateService(pairs ...string) action {
	return shellAction("orchctl delete --yes " + serviceName + "; " + retryCommand("! orchctl history "+serviceName+" &>/dev/null") + "\n" + applyCommand("--wait 3m", pairs...))
}

// requiredFixtures are those that a schedule needs, each once.
func requiredFixtures(steps []Step) (all []*fixture) {
	for _, s := range steps {
		if need := s.Fault.fixture; need != nil && !slices.Contains(all, need) {
			all = append(all, need)
		}
	}
	return all
}

// ErrNotReady is of machines that a case before has left broken.
var ErrNotReady = errors.New("before the first fault")

// withFixtures has the machines be as the settings say while f runs, and as before after it.
func (g *Harness) withFixtures(ctx context.Context, all []*fixture, f func() error) (err error) {
	if err := g.waitReady(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	if len(all) == 0 {
		return f()
	}
	s, after := all[0], context.WithoutCancel(ctx)
	if s.testBuild {
		if err := g.copyTestBuild(ctx); err != nil {
			return err
		}
	}
	for _, m := range g.Machines {
		if err := shellAction(s.setUp)(m, ctx); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, shellAction(s.tearDown)(m, after)) }()
	}
	if s.specReplacements != nil {
		defer func() { err = errors.Join(err, recreateService()(g.Machines[0], after)) }()
		if err := recreateService(s.specReplacements...)(g.Machines[0], ctx); err != nil {
			return err
		}
	}
	return g.withFixtures(ctx, all[1:], f)
}

// WithProfile has the nodes go by a profile while f runs. Without one they keep that of deploy/aws.
func (g *Harness) WithProfile(ctx context.Context, profile string, f func() error) error {
	if profile == "" {
		return f()
	}
	return g.withFixtures(ctx, []*fixture{{
		setUp:    `sed -i.before -E 's/--profile \w+/--profile ` + profile + `/' /etc/default/orchd; systemctl reload orchd`,
		tearDown: "mv /etc/default/orchd.before /etc/default/orchd; systemctl reload orchd",
	}}, f)
}
