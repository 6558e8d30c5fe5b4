package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// versionedTree is a Git repository with the files that decide the version.
type versionedTree struct {
	*testing.T
	dir     string
	release string
}

func newVersionedTree(t *testing.T) versionedTree {
	script, err := os.ReadFile("../scripts/version")
	if err != nil {
		t.Fatal(err)
	}
	scripts, err := filepath.Abs("../scripts")
	if err != nil {
		t.Fatal(err)
	}

	tree := versionedTree{t, t.TempDir(), string(regexp.MustCompile(`last_release=(.*)`).FindSubmatch(script)[1])}
	tree.run(`git init -q; mkdir scripts; touch go.mod
		cp "$1"/version "$1"/.gitattributes scripts; echo '$Format:%H %ct %s$' >scripts/archived-commit`, scripts)
	return tree
}

func (tree versionedTree) run(script string, args ...string) string {
	tree.Helper()
	cmd := exec.Command("bash", append([]string{"-ec", script, "bash"}, args...)...)
	cmd.Dir = tree.dir
	cmd.Env = append(os.Environ(), "GIT_CONFIG_GLOBAL=/dev/null", "TZ=Asia/Tokyo")

	out, err := cmd.CombinedOutput()
	if err != nil {
		tree.Fatalf("%s: %v: %s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// commit returns the version of a new commit, which must be the same in its archive.
func (tree versionedTree) commit(date, subject string) string {
	tree.Helper()
	tree.run(`git add -A
		GIT_COMMITTER_DATE=$1 git -c user.name=test -c user.email=test@localhost commit -q --allow-empty -m "$2"`,
		date, subject)

	version := tree.run("scripts/version")
	archived := tree.run(`git archive HEAD | tar -x -C "$1"; "$1"/scripts/version`, tree.TempDir())
	if archived != version {
		tree.Errorf("%s: the archive has version %s, want %s", subject, archived, version)
	}
	return version
}

func TestVersionOfEachKindOfBuild(t *testing.T) {
	tree := newVersionedTree(t)
	expect := func(build, got, pattern string) {
		t.Helper()
		if !regexp.MustCompile("^" + regexp.QuoteMeta(tree.release) + pattern + "$").MatchString(got) {
			t.Errorf("%s: version = %s, want %s%s", build, got, tree.release, pattern)
		}
	}

	expect("a repository without commits", tree.run("scripts/version"), `\+[0-9.]+\.archive`)
	expect("the release", tree.commit("2026-01-04T12:00:00Z", "release: "+tree.release), "")
	expect("a changed release", tree.run("echo >>go.mod; scripts/version"), `\+20260104\.120000\.g[0-9a-f]{8}\.dirty`)
	expect("a later commit", tree.commit("2026-02-01T23:30:00Z", "a: it's $(false)"), `\+20260201\.233000\.g[0-9a-f]{8}`)
	expect("a copy", tree.run(`cp -r go.mod scripts "$1"; "$1"/scripts/version`, t.TempDir()), `\+[0-9.]+\.archive`)

	if got := tree.run("git tag v7.1.0; scripts/version"); got != "7.1.0" {
		t.Errorf("a tag: version = %s, want 7.1.0", got)
	}
}

func TestEachPackageUpgradesTheEarlierOnes(t *testing.T) {
	tree := newVersionedTree(t)
	ascending := []string{
		"0.20261231.235959+79387f95",
		tree.commit("2026-01-04T12:00:00Z", "release: "+tree.release),
		tree.commit("2026-01-04T12:00:01Z", "one"),
		tree.commit("2026-01-05T01:00:00Z", "two"),
		tree.release[:strings.LastIndex(tree.release, ".")] + ".99",
	}

	for program, isOlder := range map[string]string{
		"dpkg": `dpkg --compare-versions "$1" lt "$2"`,
		"rpm":  `[ "$(rpm --eval "%{lua: print(rpm.vercmp('$1', '$2'))}")" = -1 ]`,
		"sort": `printf '%s\n' "$1" "$2" | sort -CuV`, // as in orchctl setup
	} {
		t.Run(program, func(t *testing.T) {
			if _, err := exec.LookPath(program); err != nil {
				testutil.Missing(t, "needs %s", program)
			}

			for i, older := range ascending[:len(ascending)-1] {
				if err := exec.Command("bash", "-c", isOlder, "bash", older, ascending[i+1]).Run(); err != nil {
					t.Errorf("%s does not upgrade %s: %v", ascending[i+1], older, err)
				}
			}
		})
	}
}
