package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/cmd/orchaws/aws"
	"orch/scripts/testkit/testutil"
)

// TestApplyActs checks the commands that are run, using fake docker and orchctl scripts. The spec
// file contains passwords, so it must be private and be deleted afterwards.
func TestApplyActs(t *testing.T) {
	bin := t.TempDir()
	recordArgs := "#!/bin/sh\necho \"$(basename \"$0\") $*\" >>'" + bin + "/commands'\nfor f; do case $f in */acts.yaml) stat -c %a \"$f\" >>'" + bin + "/commands'; cat \"$f\";; esac; done\n"
	// Like buildx, fail if the configuration directory is not writable.
	buildx := "#!/bin/sh\ncase $DOCKER_CONFIG in \"$TMPDIR\"/*) mkdir -p \"$DOCKER_CONFIG\";; *) exit 1;; esac\n"
	for name, script := range map[string]string{"docker": buildx + recordArgs, "orchctl": recordArgs} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	t.Setenv("TMPDIR", t.TempDir())
	deployer := actsDeployer{settings: &settings{Acts: "/lib/acts", Socket: "/s", Notices: "s3://n"}, log: slog.New(slog.DiscardHandler)}
	bucket, _ := testutil.S3(t)
	var err error
	if deployer.bucket, err = aws.OpenBucket(t.Context(), bucket); err != nil {
		t.Fatal(err)
	}
	file := []byte("image: acts:latest\n")
	output, err := deployer.adopt(t.Context(), file, "letsencrypt")
	if err != nil || !strings.Contains(output, "image: acts:latest") {
		t.Errorf("adopt = %q, %v; want the output of orchctl", output, err)
	}
	if applied, err := deployer.bucket.ReadObject(t.Context(), actsAppliedFile); err != nil ||
		string(applied) != specDigest(file, "letsencrypt") {
		t.Errorf("applied digest = %q, %v; without the right one, changes to the spec would not be applied", applied, err)
	}
	b, err := os.ReadFile(filepath.Join(bin, "commands"))
	if err != nil {
		t.Fatal(err)
	}
	commands := string(b)
	for _, want := range []string{
		"docker build -q -t acts:latest /lib/acts\n", "orchctl --addr /s apply -f ", "600\n",
		"orchctl --addr /s cert auto letsencrypt --agree\n",
	} {
		at := strings.Index(commands, want)
		if at < 0 {
			t.Fatalf("%q is missing or out of order:\n%s", want, b)
		}
		commands = commands[at:]
	}
	if left, err := os.ReadDir(os.Getenv("TMPDIR")); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	if _, err := deployer.apply(t.Context(), []byte("<html>"), ""); err == nil ||
		!strings.Contains(err.Error(), "not a valid service spec") {
		t.Errorf("apply of an invalid spec = %v, want an error", err)
	}
}
