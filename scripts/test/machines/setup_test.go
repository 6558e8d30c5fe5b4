package machines_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// setupLab is four bare machines and a client, all addressed by host name.
type setupLab struct {
	*machines.Lab
	t   *testing.T
	ctx context.Context
}

// TestSetup goes from bare machines to HTTPS with `orchctl setup`. Run it with `make test-setup`.
func TestSetup(t *testing.T) {
	deb := testutil.ProofPackage(t)
	ctx := testutil.InterruptibleContext(t)
	lab, err := machines.UpBare(ctx, fmt.Sprint("setup", os.Getpid()), "../../..", deb, 4)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := machines.Down(context.Background(), lab.Name); err != nil {
			t.Error(err)
		}
	})
	s := setupLab{lab, t, ctx}
	s.reportProblems()
	s.installAcrossCut()
	s.deploy()
	s.captureTraffic()
	s.serveHTTPS()
	s.addFourthMachine()
	s.upgradeOldRelease()
	s.upgrade()
	s.failOver()
}

// run runs a script that must succeed and print each of want.
func (s setupLab) run(host, script string, want ...string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, 10*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, "docker", "exec", s.Name+"-"+host, "bash", "-ec", script).CombinedOutput()
	s.t.Logf("%s$ %s\n%s", host, script, out)
	if err != nil {
		s.t.Fatal(err)
	}
	for _, text := range want {
		if !strings.Contains(string(out), text) {
			s.t.Errorf("the output lacks %q", text)
		}
	}
}

func (s setupLab) copyToClient(from, to string) {
	s.t.Helper()
	if _, err := testcluster.Docker(s.ctx, "cp", from, s.Client+":"+to); err != nil {
		s.t.Fatal(err)
	}
}

func (s setupLab) reportProblems() {
	const rules = "iptables -%[1]s INPUT -p tcp --dport 7481 -j DROP; iptables -%[1]s INPUT -p udp --dport 7484 -j DROP"
	s.run("n3", fmt.Sprintf(rules, "I")+"; systemd-run -u web systemd-socket-activate -l 80 true")
	s.run("client", "! orchctl setup root@n1 guest@n2 root@n3 root@wrong.invalid --wireguard on",
		"guest@n2: this user cannot use sudo", "root@n3: port 80/tcp is in use", "root@wrong.invalid: cannot connect",
		"root@n3: root@n1 cannot reach "+s.Machines[2].IP+" on 7481/tcp, 7484/udp:")
	s.run("n3", fmt.Sprintf(rules, "D")+"; systemctl stop web")
	s.run("n1", "test ! -e /usr/bin/orchd")
}

func (s setupLab) installAcrossCut() {
	const setup = "orchctl setup root@n1 admin@n2 root@n3 --wireguard on" // the lab's addresses are private
	s.run("n2", `echo 'echo Welcome; echo Welcome >&2' >~admin/.bashrc; chsh -s /bin/bash admin
		systemd-run python3 -c 'import fcntl, time; f = open("/var/lib/apt/lists/lock", "w"); fcntl.lockf(f, fcntl.LOCK_EX); time.sleep(30)'`)
	s.run("client", setup+` >/tmp/out 2>&1 &
		until ssh n2 grep -qs Unpacking /var/cache/orch-setup/log; do kill -0 $! || break; sleep 0.2; done
		for socket in /tmp/orch-ssh-*/*; do ssh -S $socket -O exit n1 || true; done
		wait $! || cat /tmp/out`, "installing docker.io", "the ssh connection was lost", "Run the same command again")
	s.run("client", setup, "has 3 nodes", "encrypted with WireGuard", "orchctl apply")
	s.run("client", setup+" >/tmp/out 2>&1; ! grep -E 'installing|joining|reloading' /tmp/out")
	s.run("client", "orchctl context | wc -l", "2")
	s.run("n2", "curl -fsS http://127.0.0.1/-/alive; cat /etc/default/orchd", "--profile cloud --listen-all")
}

func (s setupLab) deploy() {
	binary := s.t.TempDir() + "/hello"
	build := exec.CommandContext(s.ctx, "go", "build", "-o", binary, "./testdata/hello")
	build.Env = testutil.StaticBuildEnv()
	if out, err := build.CombinedOutput(); err != nil {
		s.t.Fatalf("%v: %s", err, out)
	}
	s.copyToClient("testdata/hello", "/")
	s.copyToClient(binary, "/hello/")
	s.run("client", "cd /hello; orchctl apply --yes --wait 5m")
	s.run("client", "cd /hello; orchctl logs web; orchctl exec web -- /hello through ssh", "listening", "[through ssh]")
	s.run("client", `orchctl ui --no-open >/tmp/ui 2>&1 &
		until grep http://127.0.0.1 /tmp/ui; do kill -0 $!; sleep 0.2; done; kill $!`)
}

// captureTraffic also captures without WireGuard, to show that it would see plain text.
func (s setupLab) captureTraffic() {
	capture := `rm -f /tmp/tcpdump; tcpdump --immediate-mode -lnA -i eth0 host ` + s.Machines[1].IP + ` >/tmp/capture 2>/tmp/tcpdump &
		until grep -qs listening /tmp/tcpdump; do kill -0 $!; sleep 0.2; done
		curl -fsS -H 'Host: shop.example' 'http://n1/confidential[1-300]' | grep -c hello
		kill $!; wait; `
	s.run("n1", capture+`grep -c '7484: UDP' /tmp/capture; ! grep confidential /tmp/capture`, "300")
	s.run("client", "orchctl wireguard off")
	s.run("n1", capture+"grep -c confidential /tmp/capture")
	s.run("client", "orchctl wireguard on")
}

func (s setupLab) serveHTTPS() {
	server := testutil.ACMEAt(s.t, s.HostIP(), 80, 24*time.Hour, func(string) []net.IP { return []net.IP{net.ParseIP(s.Machines[0].IP)} })
	s.copyToClient(server.CA, "/acme.pem")
	s.run("client", "orchctl cert auto "+server.Directory+" --ca /acme.pem --agree")
	ctx, cancel := context.WithTimeout(s.ctx, 2*time.Minute)
	defer cancel()
	dialer := tls.Dialer{Config: &tls.Config{RootCAs: server.Roots, ServerName: "shop.example"}}
	for _, m := range s.Machines[:3] {
		if err := testcluster.Poll(ctx, time.Second, func() error {
			conn, err := dialer.DialContext(ctx, "tcp", m.IP+":443")
			if err == nil {
				conn.Close()
			}
			return err
		}); err != nil {
			s.t.Fatal(err)
		}
	}
	s.run("client", "curl -fsSk --connect-to ::n3: https://shop.example/", "hello from /") // the chain is verified above
}

func (s setupLab) addFourthMachine() {
	s.run("client", "XDG_CONFIG_HOME=/other orchctl setup root@n4", "has 1 node")
	s.run("client", "! orchctl setup root@n1 root@n4", "root@n4: it belongs to another cluster")
	s.run("client", "XDG_CONFIG_HOME=/other orchctl status --check", "healthy: 1 node")
	// This is how a run leaves the machine if it is interrupted before the join.
	s.run("client", "scp /dist/*.deb n4:/orch.deb; ssh n4 'dpkg --purge orch && dpkg -i /orch.deb'")
	s.run("n4", "rm -f /etc/default/orchd")
	s.run("client", "orchctl setup root@n4 root@n1", "has 4 nodes", "encrypted with WireGuard", "--profile cloud")
}

// upgradeOldRelease follows the steps for a release before 1.0.0, which is this one with a 0 as its first digit.
func (s setupLab) upgradeOldRelease() {
	const setup = "orchctl setup root@n1 admin@n2 root@n3 root@n4"
	nodes := []string{"n1", "n2", "n3", "n4"}
	s.run("client", `new=$(dpkg-deb -f /dist/*.deb Version); old=0${new:1}; dpkg-deb -R /dist/*.deb /old-tree
		perl -0777 -pi -e "s/\Q$new\E/$old/g" /old-tree/DEBIAN/control /old-tree/usr/bin/orchd
		dpkg-deb -Znone -b /old-tree /old.deb
		for node in n1 admin@n2 n3 n4; do ssh $node 'cat >/tmp/old.deb' </old.deb; done
		scp /dist/*.deb n1:/tmp/new.deb`)
	for _, node := range nodes {
		s.run(node, "dpkg -i /tmp/old.deb")
	}

	s.run("client", "! "+setup, "nothing was changed", "root@n1: orchd 0.", "root@n4: orchd 0.")
	s.run("n1", `pid=$(systemctl show --value -p MainPID orchd); if dpkg -i /tmp/new.deb; then exit 1; fi
		[ "$(systemctl show --value -p MainPID orchd)" = "$pid" ]`, "nothing was installed: orchd 0.")

	for _, node := range nodes {
		s.run(node, "systemctl stop orchd.socket orchaws orchd; ! curl -fsS http://127.0.0.1/-/alive")
	}
	s.run("client", setup, "has 4 nodes", "encrypted with WireGuard")
	s.run("client", "curl -fsSk --retry 30 --retry-all-errors -o /dev/null --connect-to ::n3: https://shop.example/")
}

func (s setupLab) upgrade() {
	// The next release is this one with a 9 as its first digit, in the package and in the binary.
	s.run("client", `old=$(dpkg-deb -f /dist/*.deb Version); new=9${old:1}; dpkg-deb -R /dist/*.deb /tree; mkdir /next
		perl -0777 -pi -e "s/\Q$old\E/$new/g" /tree/DEBIAN/control /tree/usr/bin/orchd
		dpkg-deb -Znone -b /tree /next/orch_${new}_$(dpkg --print-architecture).deb`)
	const setup = "orchctl setup root@n1 admin@n2 root@n3 root@n4 --packages /next"
	const override = "/run/systemd/system/orchd.service.d"
	s.run("n2", "mkdir "+override+`; printf '[Service]\nExecReload=\nExecReload=true\n' >`+override+"/stay-old.conf")
	s.run("client", "! "+setup+" --wait 20s", "admin@n2: not healthy")
	s.run("n3", "dpkg-query -W -f '${Version}' orch | grep -v ^9")
	s.run("n2", "rm -r "+override+"; systemctl daemon-reload")
	s.run("client", setup+` &
		while kill -0 $! 2>/dev/null; do curl -fsSk -o /dev/null --connect-to ::n3: https://shop.example/; sleep 0.2; done
		wait $!`, "root@n4   healthy, runs orch 9")
	s.run("client", "! orchctl setup root@n1", "which is newer")
}

func (s setupLab) failOver() {
	if err := s.Machines[0].Kill(s.ctx); err != nil {
		s.t.Fatal(err)
	}
	s.run("client", "orchctl node ls", "n4")
}
