// Package clitest runs the real command tree of orchctl against the nodes that a test has started: a
// FakeLeader, a VolumeCluster of three, or a real node. It also has the sample projects and the assertions
// that the tests of several packages share. Only tests import it.
//
// The tree imports every command, so a test that uses this package is in an external test package.
// Serving a node changes the directory and the environment, so such tests cannot be parallel.
package clitest

import (
	"bytes"
	"context"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"orch/cmd/orchctl/root"
)

// Execute is ExecuteAsTyped, but adds --wait=0 to an apply, a rollback or a restart that has none of waitFlags.
// A fake node has no control loop, so a rollout ends only when the test ends it.
func Execute(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	return ExecuteAsTyped(ctx, withoutWait(args), stdout, stderr)
}

// ExecuteAsTyped runs one command line, as main does.
func ExecuteAsTyped(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	return root.Run(ctx, "", args, stdout, stderr)
}

// waitFlags choose the wait of a command, or cannot do without one.
var waitFlags = []string{"--wait", "--atomic", "--take-over", "--with-data"}

func withoutWait(args []string) []string {
	i := 0
	for i < len(args) && strings.HasPrefix(args[i], "-") { // a global flag and its value
		i += 2
	}

	startsRollout := i < len(args) && slices.Contains([]string{"apply", "rollback", "restart"}, args[i])
	hasWaitFlag := slices.ContainsFunc(args, func(arg string) bool {
		name, _, _ := strings.Cut(arg, "=")
		return slices.Contains(waitFlags, name)
	})
	if !startsRollout || hasWaitFlag {
		return args
	}
	return slices.Insert(slices.Clone(args), i+1, "--wait=0")
}

// Tree returns the command tree, for a test that inspects it or sets its input.
func Tree(stdout, stderr io.Writer) *cobra.Command { return root.Command("", stdout, stderr) }

// Run runs orchctl and returns its combined output and its error.
func Run(t *testing.T, args ...string) (string, error) {
	t.Helper()
	var out bytes.Buffer
	err := Execute(t.Context(), args, &out, &out)
	return out.String(), err
}

func MustRun(t *testing.T, args ...string) string {
	t.Helper()
	out, err := Run(t, args...)
	if err != nil {
		t.Fatalf("orchctl %s: %v", strings.Join(args, " "), err)
	}
	return out
}

// RunWithStreams runs orchctl with separate streams. An empty argument is written as two quotes.
func RunWithStreams(t *testing.T, line string) (stdout, stderr string, err error) {
	t.Helper()
	args := strings.Fields(line)
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "''", "")
	}
	var out, errOut bytes.Buffer
	err = Execute(t.Context(), args, &out, &errOut)
	return out.String(), errOut.String(), err
}

// CompleteCommandTree includes what cobra adds only when it runs.
func CompleteCommandTree() *cobra.Command {
	tree := Tree(io.Discard, io.Discard)
	tree.InitDefaultHelpCmd()
	tree.InitDefaultCompletionCmd()
	tree.InitDefaultVersionFlag()
	return tree
}

func WriteTestFile(t *testing.T, name, content string) {
	t.Helper()
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}
