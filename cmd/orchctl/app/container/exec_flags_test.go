package container_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/cmd/orchctl/root/clitest"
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

func TestExecPassesItsInput(t *testing.T) {
	clitest.ServeActs(t)
	path := filepath.Join(t.TempDir(), "dump.sql")
	clitest.WriteTestFile(t, path, "SQL\n")
	open := func(name string, flag int) *os.File {
		f, err := os.OpenFile(name, flag, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { f.Close() })
		return f
	}

	for name, tt := range map[string]struct {
		stdin *os.File
		want  string
	}{
		"pipe":      {pipeWithInput(t, "SQL\n"), "SQL\n"},
		"file":      {open(path, os.O_RDONLY), "SQL\n"},
		"/dev/null": {open(os.DevNull, os.O_RDONLY), ""},
		"nohup":     {open(os.DevNull, os.O_WRONLY), ""},
	} {
		want := fmt.Sprintf(`acts/0 ["psql" %q] false 0x0 psql exited with code 7`, tt.want)
		if got := runWithStdinFile(t.Context(), tt.stdin, "exec acts psql"); got != want {
			t.Errorf("%s: printed %s, want %s", name, got, want)
		}
	}
}

func TestExecLeavesItsInputAloneOnRequest(t *testing.T) {
	clitest.ServeActs(t)
	stdin := pipeWithInput(t, "SQL\n")
	out := runWithStdinFile(t.Context(), stdin, "exec --stdin=false acts psql")
	if left, err := io.ReadAll(stdin); string(left) != "SQL\n" || !strings.Contains(out, `["psql" ""]`) {
		t.Errorf("printed %q and left %q, %v; want nothing read", out, left, err)
	}
}

func TestExecWaitsForAProducerThatHasNotWrittenYet(t *testing.T) {
	l := clitest.ServeActs(t)
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()

	l.ExecHook = func(_ api.ExecRequest, streams api.ExecStreams) int {
		io.WriteString(w, "late")
		w.Close()
		io.Copy(streams.Out, streams.In)
		return 0
	}
	if out := runWithStdinFile(t.Context(), r, "exec acts psql"); out != "late <nil>" {
		t.Errorf("output = %q, want the input", out)
	}
}

func TestExecTakesComposeFlags(t *testing.T) {
	clitest.ServeActs(t)
	for args, want := range map[string]string{
		"exec -T acts psql":                `["psql" "SQL\n"]`,
		"exec -i acts -- psql":             `["psql" "SQL\n"]`,
		"exec -it acts -- psql":            `["psql" "SQL\n"] false`,
		"exec -- acts -l":                  `["-l" "SQL\n"]`,
		"run --rm -T acts -- psql":         `one-off: acts/0 ["psql" "SQL\n"]`,
		"run acts":                         `one-off: acts/0 ["SQL\n"]`,
		"exec acts -Tu 70 -- id -u":        `["id" "-u" "SQL\n"]`,
		"exec acts -u 70 id -u":            `["id" "-u" "SQL\n"]`,
		"exec acts -p absent -- id":        `"absent" (from --project)`,
		"exec acts -o xml id":              `--output "xml"`,
		"exec acts --help":                 "Usage:",
		"exec acts ls --help":              `["ls" "--help" "SQL\n"]`,
		"exec acts git log -- file":        `["git" "log" "--" "file" "SQL\n"]`,
		"exec acts --nonsense ls":          "unknown flag: --nonsense",
		"exec acts -T":                     "requires at least 2",
		"run --revision 0 acts -- sh":      "expected a number",
		"run --revision 1 acts -- sh":      "need state level 19",
		"run acts migrate --revision 1":    `["migrate" "--revision" "1" "SQL\n"]`,
		"exec -itT acts -- sh":             "contradict",
		"exec acts mysql -u root -psecret": `["mysql" "-u" "root" "-psecret" "SQL\n"]`,
		"exec acts apt install -y curl":    `["apt" "install" "-y" "curl" "SQL\n"]`,
		"exec --yes -T acts psql":          `["psql" "SQL\n"]`,
		"run acts docker run --rm hello":   `["docker" "run" "--rm" "hello" "SQL\n"]`,
		"exec -w app acts ls":              "expected an absolute path",
		"exec -e =hunter2 acts ls":         "variable number 1 is invalid",
		"run --entrypoint sh acts -c ls":   `["sh" "-c" "ls" "SQL\n"]`,
		"run --entrypoint ls acts -- -l":   `["ls" "-l" "SQL\n"]`,
		"run --entrypoint= acts":           "no command given",
		"run --entrypoint=a;b acts":        "no shell runs it",
	} {
		out := runWithStdinFile(t.Context(), pipeWithInput(t, "SQL\n"), args)
		if !strings.Contains(out, want) || strings.Contains(out, "hunter2") {
			t.Errorf("orchctl %s printed %s, want %s", args, out, want)
		}
	}
}

func TestRunSendsVariablesDirectoryAndEntrypoint(t *testing.T) {
	var got api.ExecRequest
	clitest.ServeActs(t).ExecHook = func(r api.ExecRequest, _ api.ExecStreams) int {
		got = r
		return 0
	}
	t.Setenv("MINE", "from the shell")

	clitest.MustRun(t, "run", "-e", "A=1,2", "-e", "MINE", "-e", "ORCH_TEST_UNSET", "acts", "--entrypoint", "sh -c",
		"-e", "B=", "-w", "/srv", "echo hi")
	if want := []string{"A=1,2", "MINE=from the shell", "B="}; !slices.Equal(got.Env, want) || got.WorkingDir != "/srv" {
		t.Errorf("variables = %q in %q, want %q in /srv", got.Env, got.WorkingDir, want)
	}
	if want := []string{"sh", "-c", "echo hi"}; !slices.Equal(got.Command, want) || !got.NoEntrypoint {
		t.Errorf("command = %q, without the entrypoint = %t; want %q alone", got.Command, got.NoEntrypoint, want)
	}
}
