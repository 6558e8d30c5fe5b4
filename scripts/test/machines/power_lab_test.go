package machines_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// powerLab is the cluster of `make chaos-power`. orchctl, the registry and the repository are outside its
// machines, and never lose power.
type powerLab struct {
	*scenario
	home, bundle               string // of orchctl
	registry, registryFromHost string
	database                   *databaseClient
	duration                   time.Duration // of the current case's operation; 0 before it has been measured
}

func newPowerLab(t *testing.T, deb string) *powerLab {
	l := &powerLab{scenario: newScenario(t, deb), home: t.TempDir()}
	l.shell(`dpkg-deb --fsys-tarfile "$0" | tar -xC "$1" ./usr/bin/orchctl`, deb, l.home)
	l.withTimeout(2 * cutTimeout).waitForCluster()
	for _, m := range l.Machines {
		// The nodes must start without the help of orchaws. cloud-init only slows the boots.
		l.output(m, "systemctl disable -q --now orchaws; touch /etc/cloud/cloud-init.disabled")
		l.must(m.Sync(l.ctx))
		t.Logf("%s: %s", m.Name, m.Disks)
	}
	l.output(l.Machines[0], "orchctl service rm --yes acts || true")
	l.bundle = l.output(l.Machines[0], "orchctl grant tester --role admin --line 2>/dev/null")
	l.checkHealthy()
	return l
}

// startRegistry runs a registry in the client's container.
func (l *powerLab) startRegistry() {
	const config = `{version: 0.1, storage: {filesystem: {rootdirectory: /srv}}, http: {addr: ":5000"}}`
	l.registry = l.shell(`docker exec -i $0 tee /run/registry.yaml <<<"$1" >/dev/null
docker exec -d $0 docker-registry serve /run/registry.yaml
docker exec $0 hostname -i`, l.Client, config) + ":5000"
	for _, m := range l.Machines {
		l.output(m, `mkdir -p /etc/docker; echo '{"insecure-registries": ["`+l.registry+`"]}' >/etc/docker/daemon.json
systemctl reload docker
curl -fsS --retry 60 --retry-delay 1 --retry-connrefused http://`+l.registry+"/v2/")
		l.must(m.Sync(l.ctx))
	}
	// The host's engine pushes without TLS only to the loopback address.
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: l.registry})
	proxy.Transport = directClient.Transport
	server := httptest.NewServer(proxy)
	l.t.Cleanup(server.Close)
	l.registryFromHost = server.Listener.Addr().String()
}

func (l *powerLab) createRepository() {
	l.output(l.Machines[0], exportAccessKeys+`
orchctl backup init "s3://lab-snapshots/backups?region=us-east-1&endpoint=$AWS_ENDPOINT_URL_S3" --yes --export=false`)
}

func (l *powerLab) removeProject(name string) {
	l.withTimeout(cutTimeout).waitForSuccess(l.Machines[0], fmt.Sprintf(`set -e
left=$(orchctl ls && orchctl volume ls)
if grep -qw %s <<<"$left"; then orchctl down -p %[1]s --volumes --yes; fi`, name))
}

func (c *powerCut) tryOrchctl(ctx context.Context, args ...string) error {
	cmd := exec.CommandContext(ctx, filepath.Join(c.lab.home, "usr/bin/orchctl"), args...)
	cmd.Dir = c.dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.lab.home, "ORCH_BUNDLE=" + c.lab.bundle,
		"ORCH_ADDR=" + c.via.IP + ":7480"}
	out, err := cmd.CombinedOutput()
	line := "orchctl " + strings.Join(args, " ")
	c.logProgress(fmt.Sprintf("%s (%s)\n%s", line, cmd.ProcessState, out))
	if err != nil {
		return fmt.Errorf("%s: %w", line, err)
	}
	return nil
}

func (c *powerCut) orchctl(args ...string) {
	c.t.Helper()
	c.must(c.tryOrchctl(c.ctx, args...))
}
