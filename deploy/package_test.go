package deploy_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"orch/scripts/testkit/testutil"
)

// fakePackages imitate how the real packages depend on and conflict with each other.
var fakePackages = map[string]string{
	"iptables":       "",
	"passwd":         "",
	"containerd":     "",
	"docker.io":      "Depends: containerd\nConflicts: docker-ce, docker-ce-cli\n",
	"containerd.io":  "Provides: containerd\nConflicts: containerd\n",
	"docker-ce-cli":  "Conflicts: docker.io\n",
	"docker-ce":      "Depends: containerd.io, docker-ce-cli\nConflicts: docker.io\n",
	"moby-engine":    "Conflicts: docker.io, docker-ce\n",
	"podman-docker":  "Conflicts: docker.io\n",
	"docker-desktop": "Depends: docker-ce-cli\n",
}

func controlFile(name, relations string) string {
	return fmt.Sprintf("Package: %s\nVersion: 1\nArchitecture: all\nMaintainer: test\n%sDescription: fake\n", name, relations)
}

// debRelations returns the Depends and Recommends fields that nfpm writes into the .deb.
func debRelations(t *testing.T) string {
	t.Helper()
	type relations struct{ Depends, Recommends []string }
	var config struct {
		Common    relations `yaml:",inline"`
		Overrides struct{ Deb relations }
	}
	text, err := os.ReadFile("package/nfpm.yaml")
	if err != nil {
		t.Fatal(err)
	}
	if err := yaml.Unmarshal(text, &config); err != nil {
		t.Fatal(err)
	}
	field := func(name string, override, common []string) string {
		if override == nil {
			override = common
		}
		return name + ": " + strings.Join(override, ", ") + "\n"
	}
	deb := config.Overrides.Deb
	return field("Depends", deb.Depends, config.Common.Depends) + field("Recommends", deb.Recommends, config.Common.Recommends)
}

// simulateInstall returns apt's plan for installing orch where the given packages are installed.
// apt's configuration, state and repository are all in a temporary directory.
func simulateInstall(t *testing.T, installed []string) []string {
	t.Helper()
	dir := t.TempDir()
	var status, index string
	for name, relations := range fakePackages {
		index += controlFile(name, relations) + "Filename: " + name + ".deb\nSize: 1\n\n"
		if slices.Contains(installed, name) {
			status += controlFile(name, relations) + "Status: install ok installed\n\n"
		}
	}
	for path, text := range map[string]string{
		"apt.conf":                        fmt.Sprintf("Dir %q;\nDir::State::status %q;\nAPT::Sandbox::User root;\n", dir, dir+"/status"),
		"status":                          status,
		"repository/Packages":             index,
		"etc/apt/sources.list":            "deb [trusted=yes] file:" + dir + "/repository ./\n",
		"orch/DEBIAN/control":             controlFile("orch", debRelations(t)),
		"var/lib/apt/lists/partial/.keep": "",
		"var/cache/apt/.keep":             "",
	} {
		path = filepath.Join(dir, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	var out []byte
	for _, args := range [][]string{
		{"dpkg-deb", "--nocheck", "--build", "orch", "orch.deb"},
		{"apt-get", "update"},
		{"apt-get", "--simulate", "--install-recommends", "install", "./orch.deb"},
	} {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "APT_CONFIG="+dir+"/apt.conf")
		var err error
		if out, err = cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", args, err, out)
		}
	}
	plan := regexp.MustCompile(`(?m)^(Inst|Remv) \S+`).FindAllString(string(out), -1)
	slices.Sort(plan)
	return plan
}

func TestInstallingTheDebRemovesNoPackage(t *testing.T) {
	testutil.SlowTier(t)
	if _, err := exec.LookPath("apt-get"); err != nil {
		testutil.Missing(t, "needs apt-get")
	}
	for name, c := range map[string]struct{ installed, want []string }{
		"no engine":       {nil, []string{"Inst containerd", "Inst docker.io", "Inst orch"}},
		"Debian's Docker": {[]string{"docker.io", "containerd"}, []string{"Inst orch"}},
		"Docker CE":       {[]string{"docker-ce", "docker-ce-cli", "containerd.io"}, []string{"Inst orch"}},
		"Docker Desktop":  {[]string{"docker-desktop", "docker-ce-cli"}, []string{"Inst orch"}},
		"Moby":            {[]string{"moby-engine"}, []string{"Inst orch"}},
		"Podman":          {[]string{"podman-docker"}, []string{"Inst orch"}},
	} {
		t.Run(name, func(t *testing.T) {
			if plan := simulateInstall(t, append(c.installed, "iptables", "passwd")); !slices.Equal(plan, c.want) {
				t.Errorf("apt's plan = %q, want %q", plan, c.want)
			}
		})
	}
}
