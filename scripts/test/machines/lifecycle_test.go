package machines_test

import (
	"os/exec"
	"testing"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// deployQueueWorker applies a worker whose last job takes longer than the stop timeout of orchd.service, and ends
// with a call by name. The site has a download that lasts until /dev/shm/end exists.
const deployQueueWorker = `mkdir -p /srv/shop/root/{bin,cgi-bin}; cd /srv/shop
cp /srv/busybox root/bin
for name in sh httpd wget sleep cat; do ln -s busybox root/bin/$name; done
echo acknowledged >root/index.html
cat >root/work <<'END'
finish() { echo signaled; sleep 20; wget -qO- queue:3000 || echo lost; exit 0; }
exec >>/data/log
trap finish TERM
echo started
while :; do sleep 1; done
END
cat >root/cgi-bin/download <<'END'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
until [ -e /dev/shm/end ]; do echo more; sleep 1; done
echo complete
END
chmod 755 root/cgi-bin/download
printf 'FROM scratch\nCOPY root /\n' >Dockerfile
cat >compose.yaml <<END
services:
  queue:
    build: .
    init: true
    command: httpd -f -p 3000
    ports: ["3000"]
    x-orch: {hosts: [shop.example], health: {path: /}}
  worker:
    build: .
    command: sh /work
    restart: on-failure
    stop_grace_period: 2m
    volumes: ["data:/data"]
volumes: {data: {}}
END
orchctl apply --yes --wait 10m`

// buildNextRelease builds next.deb, which is this release with a 9 as its first digit, and broken.deb, whose orchd
// does not run.
const buildNextRelease = `cd /srv; old=$(dpkg-deb -f orch.deb Version); new=9${old:1}; dpkg-deb -R orch.deb tree
perl -0777 -pi -e "s/\Q$old\E/$new/g" tree/DEBIAN/control tree/usr/bin/orchd
dpkg-deb -Znone -b tree next.deb
cp /bin/false tree/usr/bin/orchd
dpkg-deb -Znone -b tree broken.deb
rm -r tree`

const (
	workerLog      = "orchctl -p shop exec worker -- cat /data/log | xargs"
	orchdPID       = "systemctl show --property=MainPID --value orchd"
	runningVersion = "/proc/$(" + orchdPID + ")/exe version"
	installNext    = "dpkg -i /srv/next.deb"
)

// lifecycleScenario is a cluster of one machine.
type lifecycleScenario struct {
	*bareScenario
	getShop string // a command that requests the site
}

// TestPackageLifecycle checks the package's scripts and units under systemd. Run it with `make test-lifecycle`.
func TestPackageLifecycle(t *testing.T) {
	s := lifecycleScenario{bareScenario: newBareScenario(t, "lifecycle", testutil.ProofPackage(t), 1)}
	s.getShop = "curl -fsS -m 30 -H 'Host: shop.example' " + s.Machines[0].IP

	s.install()
	s.restartWithoutStoppingWorkers()
	s.rebootDuringJob()
	s.failUpgradesBeforeHandover()
	s.failUpgradeAfterHandover()
	s.upgradeHungDaemon()
	s.upgradeDisabledDaemon()
	s.removeAndInstall()
}

func (s lifecycleScenario) install() {
	busybox, err := exec.LookPath("busybox")
	s.must(err)
	_, err = testcluster.Docker(s.ctx, "cp", "-L", busybox, s.Client+":/busybox")
	s.must(err)
	s.run("client", "scp /busybox n1:/srv; scp /dist/*.deb n1:/srv/orch.deb")

	s.run("n1", "dpkg -i /srv/orch.deb", "Run 'orchctl init'")
	s.run("n1", "orchctl init --timeout 2m")
	s.run("n1", deployQueueWorker)
	s.eventually("n1", `orchctl -p shop describe worker -o json | grep '"worker": true'`)
	s.run("n1", buildNextRelease)
}

func (s lifecycleScenario) restartWithoutStoppingWorkers() {
	s.run("n1", "systemctl restart orchd; systemctl stop orchd; systemctl start orchd; systemctl reload orchd")
	s.eventually("n1", workerLog+" | grep -x started")
}

// rebootDuringJob follows a reload, after which orchd is not the process that systemd has started.
func (s lifecycleScenario) rebootDuringJob() {
	s.must(s.Machines[0].Reboot(s.ctx))

	s.eventually("n1", workerLog+" | grep 'started.*started'")
	s.run("n1", workerLog, "started signaled acknowledged started\n")
	s.eventually("n1", "orchctl status --check")
}

func (s lifecycleScenario) failUpgradesBeforeHandover() {
	const failed = "the new release failed to start"
	pid := s.run("n1", orchdPID)

	s.runWhileServing("! dpkg -i /srv/broken.deb", failed)

	s.setOptions("--no-such-flag")
	s.runWhileServing("! "+installNext, failed, "unknown flag: --no-such-flag")
	s.runWhileServing("! /var/lib/dpkg/info/orch.postinst 2", failed) // as rpm calls it

	s.setOptions("--tls-cert /etc/hostname --tls-key /etc/hostname")
	s.runWhileServing("! "+installNext, failed, "--tls-cert, --tls-key")

	s.run("n1", orchdPID, pid)
}

// failUpgradeAfterHandover gives the new release an address that is in use, which it finds only after taking over.
func (s lifecycleScenario) failUpgradeAfterHandover() {
	s.run("n1", s.getShop+"/cgi-bin/download -N -m 1200 >/srv/download 2>&1 &")
	s.eventually("n1", "grep -m 1 more /srv/download")

	s.setOptions("--metrics-addr 127.0.0.1:22")
	for range 2 {
		s.runWhileServing("! "+installNext, "the new release failed to start", "--metrics-addr")
		s.run("n1", runningVersion+" | grep -v ^9; cat /proc/$("+orchdPID+")/comm", "orchd\n")
		s.eventually("n1", "orchctl status --check")
	}
	s.run("n1", "systemctl show --property=NRestarts orchd", "NRestarts=0")

	s.run("n1", "orchctl -p shop exec queue -- sh -c ': >/dev/shm/end'")
	s.eventually("n1", "! pgrep -x curl")
	s.run("n1", "tail -n 1 /srv/download", "complete")

	s.setOptions("")
	s.runWhileServing("dpkg --configure orch")
	s.run("n1", runningVersion+" | grep ^9")
	s.eventually("n1", "pgrep -cf '^/usr/bin/orchd --addr' | grep -x 1")
	s.run("n1", workerLog, "started signaled acknowledged started\n")
}

func (s lifecycleScenario) upgradeHungDaemon() {
	s.run("n1", "pid=$("+orchdPID+"); kill -STOP $pid; "+installNext+"; [ $("+orchdPID+") != $pid ]")
	s.eventually("n1", s.getShop)
}

func (s lifecycleScenario) upgradeDisabledDaemon() {
	const state = "echo $(systemctl is-enabled orchd) $(systemctl is-active orchd)"

	s.run("n1", "systemctl disable orchd; "+installNext+"; "+state, "disabled active")
	s.run("n1", "systemctl stop orchd; "+installNext+"; "+state, "disabled inactive")
	s.run("n1", "systemctl enable orchd; "+installNext+"; "+state, "enabled inactive")
	s.run("n1", "systemctl start orchd")
}

func (s lifecycleScenario) removeAndInstall() {
	const (
		reinstall = "apt-get -y install /srv/next.deb"
		enabled   = "echo $(systemctl is-enabled orchd acts-save.timer orchaws orchd.socket)"
	)

	// As after the removal of release 1.0.0, no file says that the package was removed.
	s.run("n1", "apt-get -y remove orch; ! ls /var/lib/orchd/units-to-enable")
	s.run("n1", reinstall+"; "+enabled, "with the data that it had", "\nenabled disabled disabled disabled")
	s.eventually("n1", s.getShop)

	s.run("n1", "systemctl enable acts-save.timer; apt-get -y remove orch")
	s.run("n1", reinstall+"; "+enabled, "\nenabled enabled disabled disabled")
	s.run("n1", "systemctl is-active orchd; systemctl is-active acts-save.timer")

	s.run("n1", "systemctl disable orchd; "+installNext+"; "+enabled, "\ndisabled enabled")
}

func (s lifecycleScenario) setOptions(options string) {
	s.run("n1", "echo 'ORCHD_OPTS="+options+"' >/etc/default/orchd")
}

// runWhileServing runs a script, and requests the site until that has ended. No request may fail.
func (s lifecycleScenario) runWhileServing(script string, want ...string) {
	s.t.Helper()
	s.run("n1", `bash -ec '`+script+`' &
while kill -0 $! 2>/dev/null; do `+s.getShop+` >/dev/null; sleep 0.1; done
wait $!; `+s.getShop, want...)
}
