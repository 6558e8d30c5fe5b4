package container_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/scripts/testkit/testutil"
)

// runWithStdinFile is Run with a file as standard input.
func runWithStdinFile(ctx context.Context, stdin *os.File, args string) string {
	var out bytes.Buffer
	root := clitest.Tree(&out, &out)
	root.SetArgs(strings.Fields(args))
	root.SetIn(stdin)
	err := root.ExecuteContext(ctx)
	return fmt.Sprint(&out, " ", err)
}

func pipeWithInput(t *testing.T, text string) *os.File {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	io.WriteString(w, text)
	w.Close()
	return r
}

func TestExecWarnsOfInputThatItDrops(t *testing.T) {
	clitest.ServeActs(t)
	path := filepath.Join(t.TempDir(), "dump.sql")
	os.WriteFile(path, []byte("SQL\n"), 0o600)
	file, _ := os.Open(path)
	defer file.Close()
	null, _ := os.Open(os.DevNull)
	defer null.Close()
	for stdin, want := range map[*os.File]string{pipeWithInput(t, "SQL\n"): "SQL\n", file: "SQL\n", pipeWithInput(t, ""): "", null: ""} {
		out := runWithStdinFile(t.Context(), stdin, "exec acts -- psql")
		left, err := io.ReadAll(stdin)
		if strings.Contains(out, "warning: psql did not get standard input") != (want != "") || string(left) != want || err != nil {
			t.Errorf("%s with %q: printed %q and left %q, %v; want a warning only about input, and nothing read", stdin.Name(), want, out, left, err)
		}
	}
}

func TestExecWarnsOfAProducerThatHasNotWrittenYet(t *testing.T) {
	if _, err := os.Stat(fmt.Sprintf("/proc/%d/fd/0", os.Getppid())); err != nil {
		testutil.NotApplicable(t, "needs the standard input of the parent process: %v", err)
	}
	clitest.ServeActs(t)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	if out := runWithStdinFile(t.Context(), r, "exec acts -- psql"); !strings.Contains(out, "warning: psql did not get standard input") {
		t.Errorf("output = %q, want a warning", out)
	}
}

func TestExecTakesComposeFlags(t *testing.T) {
	clitest.ServeActs(t)
	for args, want := range map[string]string{
		"exec -T acts psql":              `["psql" "SQL\n"]`,
		"run --rm -T acts -- psql":       `one-off: acts/0 ["psql" "SQL\n"]`,
		"exec acts -Tu 70 -- id -u":      `["id" "-u" "SQL\n"]`,
		"run --revision 0 acts -- sh":    "expected a number",
		"run --revision 1 acts -- sh":    "need state level 19",
		"run acts migrate --revision 1":  "put -- before migrate",
		"exec -itT acts -- sh":           "contradict",
		"exec acts mysql -u root":        "put -- before mysql",
		"exec acts apt install -y curl":  "put -- before apt",
		"exec --yes -T acts psql":        `["psql" "SQL\n"]`,
		"run acts docker run --rm hello": "put -- before docker",
	} {
		if out := runWithStdinFile(t.Context(), pipeWithInput(t, "SQL\n"), args); !strings.Contains(out, want) || strings.Contains(out, "warning") {
			t.Errorf("orchctl %s printed %s, want %s", args, out, want)
		}
	}
}
