package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// checkout is a small repository in the working directory, with proofs that run in real processes.
type checkout struct {
	t       *testing.T
	proofs  []proof
	signals chan os.Signal
}

func newCheckout(t *testing.T, proofs ...proof) *checkout {
	for _, name := range []string{"git", "make"} {
		if _, err := exec.LookPath(name); err != nil {
			testutil.Missing(t, "%v", err)
		}
	}
	c := &checkout{t: t, proofs: proofs, signals: make(chan os.Signal, 2)}
	files := map[string]string{
		"go.mod":                "module sample\n\ngo 1.27\n",
		"Makefile":              "package:\n\techo built >>ran; mkdir -p dist; touch dist/orch_1_$(ARCHS).deb\n",
		".gitignore":            "*.out\n",
		"agent/node.go":         "package agent\n",
		"sample/sample_test.go": c.read("testdata/sample_test.go"),
		"testutil/proof.go":     c.read("../../testkit/testutil/proof.go"),
		"testutil/tiers.go":     c.read("../../testkit/testutil/tiers.go"),
	}
	t.Setenv(testutil.SlowVariable, "") // the runner must set it
	t.Chdir(t.TempDir())
	for path, content := range files {
		c.write(path, content)
	}
	c.git("init", "-q")
	c.git("add", ".")
	return c
}

// script returns a proof that notes its name and then runs shell commands.
func script(name, commands string) proof {
	return proof{name: name, command: []string{"sh", "-c", "echo " + name + " >>ran; " + commands}}
}

// goTest returns a proof that runs a test of testdata/sample_test.go.
func goTest(name, test string) proof {
	return proof{name: name, dir: "sample", tests: []string{test}, timeout: "5m"}
}

func (c *checkout) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *checkout) git(args ...string) {
	c.t.Helper()
	if out, err := exec.Command("git", args...).CombinedOutput(); err != nil {
		c.t.Fatalf("git %s: %v\n%s", args, err, out)
	}
}

func (c *checkout) read(path string) string {
	c.t.Helper()
	data, err := os.ReadFile(path)
	c.must(err)
	return string(data)
}

func (c *checkout) write(path, content string) {
	c.t.Helper()
	c.must(errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)))
}

// report is what one run has done.
type report struct {
	t        *testing.T
	out, ran string
	err      error
}

func (c *checkout) run(args ...string) report {
	return c.start(args...)()
}

// start begins a run, and returns a function that waits for its end.
func (c *checkout) start(args ...string) (wait func() report) {
	c.write("ran", "")
	var out strings.Builder
	done := make(chan error, 1)
	go func() { done <- run(c.proofs, args, c.signals, &out) }()
	return func() report {
		err := <-done
		return report{c.t, out.String(), strings.Join(strings.Fields(c.read("ran")), " "), err}
	}
}

func (c *checkout) waitForNote(word string) {
	c.t.Helper()
	testutil.WaitFor(c.t, "a proof notes "+word, func() bool { return strings.Contains(c.read("ran"), word) })
}

// cells returns the table's columns for a proof, without its name.
func (r report) cells(name string) []string {
	r.t.Helper()
	_, table, _ := strings.Cut(r.out, "PROOF  ")
	for line := range strings.Lines(table) {
		if cells := regexp.MustCompile(`  +`).Split(strings.TrimSpace(line), -1); cells[0] == name {
			return cells[1:]
		}
	}
	r.t.Fatalf("the table has no %s:\n%s", name, r.out)
	return nil
}

func (r report) logPath(name string) string { return r.cells(name)[3] }

// expect checks what has run, each "PROOF: RESULT" of the table, and that the run fails unless all have passed.
func (r report) expect(ran string, results ...string) report {
	r.t.Helper()
	if r.ran != ran {
		r.t.Errorf("ran %q, want %q\n%s", r.ran, ran, r.out)
	}
	allPassed := true
	for _, result := range results {
		name, want, _ := strings.Cut(result, ": ")
		allPassed = allPassed && strings.HasPrefix(want, "passed")
		if got := r.cells(name)[0]; got != want {
			r.t.Errorf("result of %s = %q, want %q", name, got, want)
		}
	}
	if (r.err == nil) != allPassed {
		r.t.Errorf("error = %v, but all passed = %t", r.err, allPassed)
	}
	return r
}
