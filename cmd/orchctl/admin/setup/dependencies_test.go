package setup

import (
	"os"
	"strings"
	"testing"
)

func TestInstallsOnEachDistribution(t *testing.T) {
	for name, c := range map[string]struct {
		installed, restic string
		stopsFirst        bool
	}{
		"Debian 12":         {"docker.io apparmor restic orch", "0.14", false},
		"Debian 13":         {"docker.io docker-cli apparmor restic orch", "0.18.0", false},
		"Ubuntu 22.04":      {"docker.io orch", "0.18.1", true},
		"Ubuntu 24.04":      {"docker.io restic orch", "0.16", true},
		"Amazon Linux 2023": {"docker orch", "0.18.1", false},
		"Rocky 9":           {"dnf-plugins-core docker-ce orch", "0.18.1", true},
		"Rocky 10":          {"kernel-modules-extra-6.12.0-55.el10.x86_64 docker-ce orch", "0.18.1", true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStandIn(t, name, files{"lists-lock": "5\n", "mirror-sync": "2\n", "ufw": ufwActive, "zone-public": zoneDefault})
			if c.stopsFirst {
				s.followAdvice()
			}
			s.write(files{"install-lock": "5\n"})
			m := s.install()
			if got := strings.ReplaceAll(s.read("installed"), "\n", " "); got != c.installed {
				t.Errorf("installed %q, want %q", got, c.installed)
			}
			m.inspect(t.Context(), "2")
			const options = "--profile cloud --listen-all"
			if !m.docker || !strings.HasPrefix(m.restic, c.restic) || m.options != options || m.bindIP() != "10.0.0.1" {
				t.Errorf("facts = %+v, want Docker, restic %s, %s and the route's source address", m.facts, c.restic, options)
			}
		})
	}
}

func TestChecksPrintTheFix(t *testing.T) {
	for _, c := range []struct {
		distribution string
		files        files
		want         string
	}{
		{"Ubuntu 24.04", files{"lists-lock": "999\n"}, "'sudo cloud-init status --wait'\n    E: Could not get lock"},
		{"Ubuntu 24.04", files{"repository": ""}, "'sudo add-apt-repository -y universe'"},
		{"Ubuntu 24.04", files{"conflict": "E: Packages need to be removed"}, "sudo apt-get install docker.io restic'\n    E: Packages"},
		{"Ubuntu 22.04", files{"no-release": "yes"}, "(HTTP status 404): run 'curl -fLo"},
		{"Ubuntu 22.04", files{"dist/restic_" + resticVersion + "_linux_amd64.bz2": "<html>"}, "its SHA-256 is"},
		{"Debian 13", files{"usr/local/bin/restic": "echo restic 0.9.6"}, "'sudo /usr/local/bin/restic self-update'"},
		{"Debian 13", files{"sockets": `tcp LISTEN 0 511 0.0.0.0:80 0.0.0.0:* users:(("nginx",pid=7,fd=5))`}, "'sudo systemctl disable --now nginx'"},
		{"Debian 13", files{"var/lib/orchd/full": ""}, "/var/lib/orchd has 100 MiB free"},
		{"Debian 13", files{"var/lib/containerd/full": ""}, "/var/lib/containerd has 100 MiB free, and needs 2048"},
		{"Debian 13", files{"etc/containerd/config.toml": "root = '$ROOT/srv/c'", "srv/full": ""}, "/srv has 100 MiB"},
		{"Debian 13", files{"var/cache/full": ""}, "/var/cache has 100 MiB free"},
		{"Debian 13", files{"etc/docker/daemon.json": `{"data-root": "$ROOT/srv/docker"}`, "srv/full": ""}, "/srv has 100 MiB free, and needs 2048"},
		{"Rocky 9", files{"zone-public": zoneDefault}, "--add-port=80/tcp --add-port=443/tcp && sudo firewall-cmd --reload'"},
		{"Rocky 9", files{"offline": ""}, "'sudo dnf makecache' succeeds\n    Error: Failed to download"},
		{"Rocky 9", files{"repository": "docker-ce 28\nrestic 0.18.0", "conflict": "podman-docker"}, "'sudo dnf install --allowerasing docker-ce restic'"},
	} {
		t.Run(c.distribution, func(t *testing.T) {
			if got := newStandIn(t, c.distribution, c.files).problems(); !strings.Contains(got, c.want) {
				t.Errorf("with %q: problems = %q, want %q", c.files, got, c.want)
			}
		})
	}
}

func TestResticComesFromThePackageDirectory(t *testing.T) {
	archive, err := os.ReadFile("testdata/restic.bz2")
	s := newStandIn(t, "Debian 12", files{"no-release": "yes", "dist/restic_" + resticVersion + "_linux_amd64.bz2": string(archive)})
	s.must(err)
	s.install()
	if got := s.read(resticPath); !strings.HasSuffix(got, "echo restic 0.18.1") {
		t.Errorf("%s = %q, want the archive's content", resticPath, got)
	}
}
