package setup

import (
	"strings"
	"testing"
)

func TestNewNodeServesAllAddresses(t *testing.T) {
	const path, private = "etc/default/orchd", "--addr 192.168.0.1 --proxy-addr 10.0.0.1:80 --profile cloud"
	const dropIn = "etc/systemd/system/orchd.service.d/a.conf"
	for name, c := range map[string]struct {
		files          files
		nodeAddr, want string // without want, the file must stay as it is
	}{
		"own flags":       {files{path: " ORCHD_OPTS='--profile cloud'\r\n"}, "", "--profile cloud --listen-all"},
		"private network": {nil, "192.168.0.1", private + " --listen-all"},
		"interrupted":     {files{path: `ORCHD_OPTS="` + private + `"`}, "192.168.0.1", private + " --listen-all"},
		"turned off":      {files: files{path: "ORCHD_OPTS=--listen-all=false --profile lan"}},
		"own address":     {files: files{path: `ORCHD_OPTS="--addr 192.168.0.1 --profile lan"`}},
		"two lines":       {files: files{path: "ORCHD_OPTS=\"--profile cloud \\\n--log-level debug\""}},
		"drop-in":         {files: files{dropIn: "[Service]\nEnvironment=ORCHD_OPTS=--profile=cloud"}},
		"own file":        {files: files{dropIn: "EnvironmentFile=-$ROOT/etc/own\r\n", "etc/own": "ORCHD_OPTS=--profile=cloud"}},
		"other variables": {files{dropIn: "EnvironmentFile=$ROOT/etc/own", "etc/own": "AWS_REGION=a"}, "192.168.0.1", private + " --listen-all"},
		"port in use": {files: files{"sockets": `tcp LISTEN 0 511 [::1]:443 [::]:* users:(("nginx",pid=7,fd=5))`},
			want: "--profile cloud"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newStandIn(t, "Debian 12", c.files)
			s.write(files{"usr/bin/docker": "", "usr/bin/dockerd": "", "usr/bin/iptables": "", "usr/bin/apparmor_parser": "",
				"usr/bin/restic": "echo restic 0.14.0", "etc/ssl/certs/ca-certificates.crt": "x"})
			s.nodeAddr = c.nodeAddr
			s.install()
			if got := s.read(path); c.want == "" && got != c.files[path] || c.want != "" && !strings.HasSuffix(got, `ORCHD_OPTS="`+c.want+`"`) {
				t.Errorf("%s = %q, want the new options %q", path, got, c.want)
			}
		})
	}
}

func TestMemberKeepsItsOptionsAndPackages(t *testing.T) {
	s := newStandIn(t, "Ubuntu 22.04", files{"ufw": ufwActive, "var/lib/docker/full": "", "usr/bin/orchctl": `echo '{"cluster_id":"ours"}'`})
	s.install()
	if got := s.read("etc/default/orchd") + s.read("installed") + s.read(resticPath); got != "" {
		t.Errorf("changes = %q, want none", got)
	}
}
