package chaos

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// setting is how the machines must be for a fault to be made. It is no fault itself: it is there
// before the load begins, and goes when all has been looked at.
type setting struct {
	testBuild  bool     // is brought to each machine first
	each, undo string   // lines for each machine
	service    []string // what is replaced in the service's file, in pairs; the service begins anew
}

const (
	installTestBuild = "ln -f " + testBuildFile + " /usr/bin/orchd; systemctl reload orchd"
	keepPackaged     = "[ -e /usr/lib/orchd.packaged ] || ln /usr/bin/orchd /usr/lib/orchd.packaged"
	installPackaged  = "ln -f /usr/lib/orchd.packaged /usr/bin/orchd; rm /usr/lib/orchd.packaged; systemctl reload orchd"
)

var (
	testBuildAtHand = &setting{testBuild: true, each: keepPackaged, undo: installPackaged}
	testBuild       = &setting{testBuild: true, each: keepPackaged + "; " + installTestBuild, undo: installPackaged}
	smallDisk       = &setting{
		each: `systemctl stop orchd; cd /var/lib; chaostool compact orchd/raft.db; mv orchd orchd.large; mkdir orchd; mount -t tmpfs -o size=200m,mode=700 small orchd
mkdir -p -m 700 orchd.large/volumes orchd/volumes; mount --bind orchd.large/volumes orchd/volumes
` + moveData("orchd", "orchd.large") + "; systemctl start orchd",
		undo: "systemctl stop orchd; cd /var/lib; " + moveData("orchd.large", "orchd") + "; umount -lR orchd; rmdir orchd; mv orchd.large orchd; systemctl start orchd",
	}
	// Each machine has the registry on its loopback address, where an engine asks for no TLS.
	fromRegistry = &setting{
		each: `echo '{version: 0.1, storage: {inmemory: {}}, http: {addr: "127.0.0.1:5000"}}' >/run/registry.yaml
` + background("registry") + "docker-registry serve /run/registry.yaml; docker tag " + itsImage + " 127.0.0.1:5000/acts:1; " +
			until("docker push -q 127.0.0.1:5000/acts:1") + "; docker rmi 127.0.0.1:5000/acts:1",
		undo:    "systemctl stop registry",
		service: []string{"acts:latest", "127.0.0.1:5000/acts:1"},
	}
	// The clients make 3,600 requests in such a window: the middle of what calls for five containers.
	scaling = &setting{service: []string{"requests_per_container: 1000000", "requests_per_container: 800, window: 30s"}}
	// Two cores can make ten times the requests that such containers answer.
	weak = &setting{service: []string{"debug_headers:", "resources: {cpus: 0.01}\nhealth: {start_timeout: 1m}\ndebug_headers:"}}
)

// moveData is a line that moves what a node needs, but for its volumes.
func moveData(to, from string) string {
	return "find " + from + " -mindepth 1 -maxdepth 1 ! -name volumes ! -name 'left-*' ! -name 'set-aside-*' -exec mv -t " + to + " {} +"
}

// apply is a line that applies the service's file, with pairs of words replaced in it.
func apply(flags string, pairs ...string) string {
	return "orchctl apply --yes " + flags + " -f - <<END\n" + strings.NewReplacer(pairs...).Replace(spec) + "END"
}

// anew has the service begin without counts and containers.
func anew(pairs ...string) deed {
	return typed("orchctl delete --yes " + service + "; " + until("! orchctl history "+service+" &>/dev/null") + "\n" + apply("--wait 3m", pairs...))
}

// settings are those that a schedule needs, each once.
func settings(steps []Step) (all []*setting) {
	for _, s := range steps {
		if need := s.Fault.needs; need != nil && !slices.Contains(all, need) {
			all = append(all, need)
		}
	}
	return all
}

// ErrUnwell is of machines that a case before has left broken.
var ErrUnwell = errors.New("before the first fault")

// within has the machines be as the settings say while f runs, and as before after it.
func (g *Ground) within(ctx context.Context, all []*setting, f func() error) (err error) {
	if err := g.ready(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrUnwell, err)
	}
	if len(all) == 0 {
		return f()
	}
	s, after := all[0], context.WithoutCancel(ctx)
	if s.testBuild {
		if err := g.bringTestBuild(ctx); err != nil {
			return err
		}
	}
	for _, m := range g.Machines {
		if err := typed(s.each)(m, ctx); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, typed(s.undo)(m, after)) }()
	}
	if s.service != nil {
		defer func() { err = errors.Join(err, anew()(g.Machines[0], after)) }()
		if err := anew(s.service...)(g.Machines[0], ctx); err != nil {
			return err
		}
	}
	return g.within(ctx, all[1:], f)
}

// WithProfile has the nodes go by a profile while f runs. Without one they keep that of deploy/aws.
func (g *Ground) WithProfile(ctx context.Context, profile string, f func() error) error {
	if profile == "" {
		return f()
	}
	return g.within(ctx, []*setting{{
		each: `sed -i.before -E 's/--profile \w+/--profile ` + profile + `/' /etc/default/orchd; systemctl reload orchd`,
		undo: "mv /etc/default/orchd.before /etc/default/orchd; systemctl reload orchd",
	}}, f)
}
