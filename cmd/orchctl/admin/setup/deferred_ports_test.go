package setup

import (
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
)

func TestNewNodeLeavesWebPortsToDocker(t *testing.T) {
	const marker = "var/lib/orchd/defer-ports"
	socket := func(addr string) string {
		return "tcp LISTEN 0 511 " + addr + ` *:* users:(("docker-proxy",pid=7,fd=4))`
	}
	for name, c := range map[string]struct {
		files               files
		deferred, listenAll bool
	}{
		"port 80":           {files{"sockets": socket("0.0.0.0:80")}, true, true},
		"no userland proxy": {files{"usr/bin/docker": "echo '9000/tcp, 0.0.0.0:443->8443/tcp'"}, true, true},
		"only on loopback":  {files{"sockets": socket("127.0.0.1:80")}, false, false},
		"no longer":         {files{marker: "", "usr/bin/docker": "echo '0.0.0.0:8080->80/tcp'"}, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			all := files{"usr/bin/docker": "", "usr/bin/dockerd": ""}
			maps.Copy(all, c.files)
			s := newStandIn(t, "Debian 12", all)
			s.install()
			if _, err := os.Stat(s.root + "/" + marker); (err == nil) != c.deferred {
				t.Errorf("%s: %v, want it to exist: %t", marker, err, c.deferred)
			}
			if got := s.read("etc/default/orchd"); strings.Contains(got, listenAllFlag) != c.listenAll {
				t.Errorf("options = %q, want %s: %t", got, listenAllFlag, c.listenAll)
			}
			if got := s.read("installed"); strings.Contains(got, "docker") {
				t.Errorf("installed = %q, want no Docker", got)
			}
		})
	}
}

func TestDockerExcusesOnlyItsOwnWebPorts(t *testing.T) {
	for facts, want := range map[string]string{
		"docker=yes\nlistener=tcp *:443 caddy":         "443/tcp is in use by caddy",
		"docker=yes\nlistener=tcp [::]:80 caddy":       "80/tcp is in use by caddy",
		"docker=yes\nlistener=tcp *:7480 docker-proxy": "7480/tcp is in use by docker-proxy",
		"": "will not install a second Docker",
	} {
		m := newMachine(t, 1, "listener=tcp 0.0.0.0:80 docker-proxy\n"+facts)
		makePlan([]*machine{m}, testRelease, Config{})
		if len(m.problems) != 1 || !strings.Contains(fmt.Sprint(m.problems), want) {
			t.Errorf("%q: problems = %q, want only %q", facts, m.problems, want)
		}
	}
}

func TestDockerSnapIsRefused(t *testing.T) {
	s := newStandIn(t, "Debian 12", files{"etc/systemd/system/multi-user.target.wants/snap.docker.dockerd.service": ""})
	if _, err := s.check(); !strings.Contains(fmt.Sprint(err), "installed as a snap") {
		t.Errorf("error = %v, want a refusal of the snap", err)
	}
}
