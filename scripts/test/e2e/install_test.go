package e2e

import (
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// installInto runs `make install` into a directory, with the binaries
// that are already built. If $PACKAGE names a .deb, it unpacks that instead.
func installInto(t *testing.T, into string) {
	t.Helper()
	if deb := os.Getenv("PACKAGE"); deb != "" {
		if out, err := exec.CommandContext(t.Context(), "dpkg-deb", "-x", deb, into).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}

	cmd := exec.CommandContext(t.Context(), "make", "-s", "--assume-old=build", "install",
		"OUT="+binaries.Dir, "DESTDIR="+into, "PREFIX=/usr")
	cmd.Dir = "../../.."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}

// `orchctl dev up` and `orchctl dev down` work without a checkout.
func TestInstalledDevUpAndDown(t *testing.T) {
	runParallel(t)
	root, err := os.MkdirTemp("", "dev") // keeps socket paths short
	if err != nil {
		t.Fatal(err)
	}
	installInto(t, root)
	ctl := filepath.Join(root, "usr/bin/orchctl")
	dev := &devCluster{t: t, rootDir: root, workDir: "/",
		up: []string{ctl, "dev", "up", "--nodes", "2", "--network", testutil.ReserveNetwork()}, down: []string{ctl, "dev", "down"},
		env: append(os.Environ(), "XDG_STATE_HOME="+root), stateDir: filepath.Join(root, "orch-dev")}
	dev.registerCleanup()
	dev.start()
	if info, err := os.Stat(dev.stateDir); err != nil || info.Mode().Perm() != 0o700 || len(dev.urls) != 2 {
		t.Fatalf("state directory = %v, %v; URLs = %q", info, err, dev.urls)
	}
	// No session is needed, because dev up opens the original API of the installed acts too.
	resp, err := http.Post(dev.urls[0]+"api/v1/categories", "application/json", strings.NewReader(`["tried"]`))
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	listing, err := http.Get(dev.urls[1] + "api/v1/categories")
	if err != nil {
		t.Fatal(err)
	}
	defer listing.Body.Close()
	if list, err := io.ReadAll(listing.Body); err != nil || !strings.Contains(string(list), `"tried"`) {
		t.Errorf("creating a category on the first node: %s; categories on the second: %s, %v", resp.Status, list, err)
	}
	image, _ := os.ReadFile(filepath.Join(dev.stateDir, "image"))
	dev.stopAndCheck(binaries.Engine)
	if binaries.Engine != "docker" {
		return
	}
	if left, err := testcluster.Docker(t.Context(), "images", "-q", strings.TrimSpace(string(image))); err != nil || left != "" || len(image) == 0 {
		t.Errorf("image %q after down: %q, %v", image, left, err)
	}
}

// The files from `make install` and the packages work without a checkout: the binaries, man pages
// and completions, and acts with its image and spec.
func TestInstalledFilesWork(t *testing.T) {
	runParallel(t)
	root := t.TempDir()
	installInto(t, root)
	read := func(path string) string {
		t.Helper()
		b, err := os.ReadFile(filepath.Join(root, "usr", path))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	if unit := read("lib/systemd/system/orchd.service"); !strings.Contains(unit, "ExecStart=/usr/bin/orchd ") {
		t.Errorf("unit %s", unit)
	}
	for _, page := range []string{"man1/orchctl.1.gz", "man1/orchctl-apply.1.gz", "man8/orchd.8.gz"} {
		if out, err := exec.CommandContext(t.Context(), "gzip", "-dc", filepath.Join(root, "usr/share/man", page)).Output(); err != nil || !strings.Contains(string(out), ".SH OPTIONS") {
			t.Errorf("%s: %v %.200s", page, err, out)
		}
	}
	for _, path := range []string{"share/bash-completion/completions/orchctl", "share/zsh/site-functions/_orchctl", "share/fish/vendor_completions.d/orchctl.fish"} {
		if !strings.Contains(read(path), "__complete") {
			t.Errorf("%s is not a completion script", path)
		}
	}
	for _, path := range []string{"lib/orch/spec.schema.json", "lib/orch/compose.schema.json"} {
		if !strings.Contains(read(path), `"container_port": {`) {
			t.Errorf("%s is not a schema with the keys of a spec", path)
		}
	}
	if save := read("lib/systemd/system/acts-save.service"); !strings.Contains(save, "ExecStart=/usr/lib/orch/acts/database save") || !strings.HasPrefix(read("lib/orch/acts/database"), "#!/bin/sh") {
		t.Errorf("the unit does not back up the database: %s", save)
	}
	spec := read("lib/orch/acts/acts.yaml")
	if strings.Contains(spec, "expose_internal") || strings.Contains(spec, "debug_headers") {
		t.Errorf("the installed acts exposes its internals:\n%s", spec)
	}
	if !strings.Contains(spec, "\n  ACTS_ACCOUNTS: \"true\"\n  ACTS_STRICT_IMAGES: \"true\"\n") {
		t.Errorf("the installed acts lets anyone delete other users' photos:\n%s", spec)
	}
	if !strings.Contains(spec, "\n    scope: cluster") {
		t.Errorf("the installed acts would have separate data on each machine:\n%s", spec)
	}
	if binaries.Engine != "docker" {
		testutil.Missing(t, "building the image needs a Docker Engine")
	}

	c, ctx := startCluster(t, 1, "")
	n := c.Nodes[0]
	image := binaries.Image + "-installed"
	if _, err := testcluster.Docker(ctx, "build", "-q", "-t", image, filepath.Join(root, "usr/lib/orch/acts")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { testcluster.Docker(context.Background(), "rmi", "-f", image) })
	spec = strings.Replace(spec, "image: acts:latest", "image: "+image, 1)
	path := filepath.Join(root, "acts.yaml")
	if err := os.WriteFile(path, []byte(spec), 0o600); err != nil {
		t.Fatal(err)
	}
	ctl := exec.CommandContext(ctx, filepath.Join(root, "usr/bin/orchctl"), "--addr", n.Socket,
		"apply", "--wait", "0", "-f", path)
	ctl.Dir = "/"
	if out, err := ctl.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if _, err := n.WaitHealthy(stepContext(t, ctx, 60*time.Second), 1); err != nil {
		t.Fatal(err)
	}
	waitUntilServing(t, c)
}

// The .rpm next to the .deb in $PACKAGE installs and upgrades with rpm, and leaves only data behind
// when it is removed. Its dependencies use Fedora's package names.
func TestInstalledByRPM(t *testing.T) {
	if os.Getenv("PACKAGE") == "" {
		testutil.NotApplicable(t, "belongs to make test-installed")
	}

	runParallel(t)
	runIsolated(t, "testdata/rpm.sh", findRPM(t))
}

// Both packages leave a running orchd from before 1.0.0 as it is, and replace it once it has stopped.
func TestInstalledRefusesRunningOldRelease(t *testing.T) {
	if os.Getenv("PACKAGE") == "" {
		testutil.NotApplicable(t, "belongs to make test-installed")
	}

	orchd := buildRelease(t, seventhRelease)
	runParallel(t)
	scripts := t.TempDir()
	const extract = `git archive "$0":deploy/package | tar -x -C "$1"`
	if err := runBuild("../../..", "sh", "-c", extract, seventhRelease, scripts); err != nil {
		t.Fatal(err)
	}

	for _, file := range []string{os.Getenv("PACKAGE"), findRPM(t)} {
		runIsolated(t, "testdata/old_package.sh", file, orchd, scripts)
	}
}

// findRPM returns the .rpm next to the .deb in $PACKAGE, if this machine can install it.
func findRPM(t *testing.T) string {
	t.Helper()
	arch := map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[runtime.GOARCH]
	files, err := filepath.Glob(filepath.Join(filepath.Dir(os.Getenv("PACKAGE")), "orch-*."+arch+".rpm"))
	if err != nil || len(files) != 1 {
		t.Fatalf("found %q next to PACKAGE (%v), want one .rpm: run make package", files, err)
	}
	if _, err := exec.LookPath("rpm"); err != nil || os.Getuid() != 0 {
		testutil.Missing(t, "needs root and rpm (apt-get install rpm)")
	}
	return files[0]
}

// runIsolated runs a script in its own namespaces, with an empty directory as its first argument.
func runIsolated(t *testing.T, script string, args ...string) {
	t.Helper()
	unshare := []string{"--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", script, t.TempDir()}
	out, err := exec.CommandContext(t.Context(), "unshare", append(unshare, args...)...).CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Error(err)
	}
}
