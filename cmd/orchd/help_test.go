package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func mustRun(t *testing.T, args ...string) string {
	t.Helper()
	var out strings.Builder
	if err := run(t.Context(), args, &out, &out); err != nil {
		t.Fatalf("orchd %s: %v", strings.Join(args, " "), err)
	}
	return out.String()
}

func TestEveryFlagIsInOneGroup(t *testing.T) {
	groups := map[string]int{}
	for _, group := range flagGroups {
		for _, name := range group.flags {
			groups[name]++
		}
	}
	defined := map[string]bool{}
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.InitDefaultHelpFlag()
		cmd.LocalFlags().VisitAll(func(flag *pflag.Flag) { defined[flag.Name] = true })
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	root := rootCommand(io.Discard, io.Discard)
	root.InitDefaultCompletionCmd()
	visit(root)
	for name := range defined {
		if groups[name] != 1 {
			t.Errorf("--%s is in %d of flagGroups, want 1", name, groups[name])
		}
	}
	for name := range groups {
		if !defined[name] {
			t.Errorf("flagGroups lists --%s, which does not exist", name)
		}
	}
}

func TestHelpAndManPageShowFlagsInGroups(t *testing.T) {
	dir := t.TempDir()
	mustRun(t, "man", dir)
	page, err := os.ReadFile(filepath.Join(dir, "orchd.8"))
	if err != nil {
		t.Fatal(err)
	}
	if n := strings.Count(string(page), ".SH OPTIONS"); n != 1 {
		t.Errorf("the man page has %d OPTIONS sections, want 1", n)
	}
	root := rootCommand(io.Discard, io.Discard)
	for name, text := range map[string]string{"--help": mustRun(t, "--help"), "the man page": string(page)} {
		rest := text
		wantNext := func(want string) {
			var found bool
			if _, rest, found = strings.Cut(rest, want); !found {
				t.Fatalf("%s lacks %q, or has it out of order:\n%s", name, want, text)
			}
		}
		forEachFlagGroup(root, func(title string, flags *pflag.FlagSet) {
			wantNext(title)
			flags.VisitAll(func(flag *pflag.Flag) { wantNext("--" + flag.Name) })
		})
	}
}
