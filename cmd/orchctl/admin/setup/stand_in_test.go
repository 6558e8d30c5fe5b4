package setup

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// files are contents by path.
type files map[string]string

// distributions has the package manager and the repository of each distribution.
var distributions = map[string]struct{ programs, repository string }{
	"Debian 12":         {"apt-get apt-cache dpkg", "docker.io 20.10.24\nrestic 0.14.0-1+b5\napparmor 3.0.8\n"},
	"Debian 13":         {"apt-get apt-cache dpkg", "docker.io 26.1.5\ndocker-cli 26.1.5\nrestic 0.18.0-1\napparmor 4.1.0\n"},
	"Ubuntu 22.04":      {"apt-get apt-cache dpkg apparmor_parser ufw restic", "docker.io 28.2.2\nrestic 0.12.1-2\n"},
	"Ubuntu 24.04":      {"apt-get apt-cache dpkg apparmor_parser ufw", "docker.io 28.2.2\nrestic 0.16.4-2\n"},
	"Amazon Linux 2023": {"dnf", "docker 25.0.8\n"},
	"Rocky 9":           {"dnf firewall-cmd", "podman-docker 5.4.0\ndnf-plugins-core 4.3.0\n"},
	"Rocky 10":          {"dnf modprobe", "docker-ce 29.6.2\nkernel-modules-extra-6.12.0-55.el10.x86_64 6.12.0\n"},
}

// standIn is a machine in a directory. The real scripts run on it, and find testdata/stand-in in
// the place of every program that reads or changes the system.
type standIn struct {
	t        *testing.T
	root     string
	nodeAddr string
}

func newStandIn(t *testing.T, distribution string, extra files) *standIn {
	testutil.SlowTier(t)
	root, err := os.MkdirTemp("/tmp", "orch") // the scripts get this path without quotes
	s := &standIn{t: t, root: root}
	s.must(err)
	t.Cleanup(func() { os.RemoveAll(root) })
	d := distributions[distribution]
	s.write(files{"repository": d.repository, "ufw": "Status: inactive\n", "sys/module/apparmor/parameters/enabled": "Y",
		"dist/orch_2_amd64.deb": "deb", "dist/orch-2-1.x86_64.rpm": "rpm",
		"run/systemd/system/.keep": "", "etc/default/.keep": "", "usr/local/bin/.keep": "", "usr/bin/sleep": ""})
	s.write(extra)
	script, err := filepath.Abs("testdata/stand-in")
	s.must(err)
	s.must(os.Symlink(script, root+"/stand-in"))
	for name := range strings.FieldsSeq(d.programs + " ssh id sudo uname df ip ss systemctl systemd-socket-activate") {
		s.must(os.Symlink(script, root+"/usr/bin/"+name))
	}
	for name := range strings.FieldsSeq("awk cat chmod date dirname find flock grep mkdir mktemp mv rm sed sha256sum sort sync tail timeout tr xargs") {
		path, err := exec.LookPath(name)
		s.must(err)
		s.must(os.Symlink(path, root+"/usr/bin/"+name))
	}
	replaceSSH(t, "ROOT="+root+" exec "+root+"/usr/bin/ssh")
	s.serveRestic()
	return s
}

// serveRestic serves a script that prints a version as restic's release.
func (s *standIn) serveRestic() {
	archive, err := os.ReadFile("testdata/restic.bz2")
	s.must(err)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/restic_"+resticVersion+"_linux_amd64.bz2" || s.read("no-release") != "" {
			w.WriteHeader(http.StatusNotFound)
		}
		w.Write(archive)
	}))
	url, sums := resticURL, resticSHA256
	s.t.Cleanup(func() { server.Close(); resticURL, resticSHA256 = url, sums })
	resticURL, resticSHA256 = server.URL, map[string]string{"amd64": checksum(archive)}
}

func (s *standIn) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *standIn) write(contents files) {
	for name, content := range contents {
		path := filepath.Join(s.root, name)
		s.must(os.MkdirAll(filepath.Dir(path), 0o700))
		s.must(os.WriteFile(path, []byte(strings.ReplaceAll(content, "$ROOT", s.root)), 0o700))
	}
}

func (s *standIn) read(name string) string {
	content, _ := os.ReadFile(filepath.Join(s.root, name))
	return strings.TrimSpace(string(content))
}

func (s *standIn) check() (*runner, error) {
	cfg := Config{Packages: s.root + "/dist", Progress: io.Discard, NodeAddrs: map[string]string{"n1": s.nodeAddr}}
	packages, err := findRelease(cfg.Packages)
	s.must(err)
	r := &runner{cfg: cfg, release: packages, machines: []*machine{{target: "admin@n1"}}}
	_, err = r.check(s.t.Context())
	return r, err
}

// install runs setup until orchd has started.
func (s *standIn) install() *machine {
	s.t.Helper()
	r, err := s.check()
	s.must(err)
	s.must(r.prepare(s.t.Context(), r.machines[0]))
	return r.machines[0]
}

// problems returns why the checks fail, and requires that they have changed nothing.
func (s *standIn) problems() string {
	s.t.Helper()
	_, err := s.check()
	if changes := s.read("installed") + s.read("etc/default/orchd"); err == nil || changes != "" {
		s.t.Fatalf("error = %v, changes = %q, want problems and no change", err, changes)
	}
	return err.Error()
}

// followAdvice runs the commands that the checks print.
func (s *standIn) followAdvice() {
	for _, command := range regexp.MustCompile(`'(sudo [^']*)'`).FindAllStringSubmatch(s.problems(), -1) {
		_, err := new(machine).run(s.t.Context(), nil, `sudo() { "$@"; }; `+command[1])
		s.must(err)
	}
}
