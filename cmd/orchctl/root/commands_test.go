package root_test

import (
	"io"
	"slices"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestEveryCommandIsInAGroup(t *testing.T) {
	root := clitest.Tree(io.Discard, io.Discard)
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		if !root.ContainsGroup(cmd.GroupID) && cmd.Name() != "connection" {
			t.Errorf("command %s is in no group: add it in addCommands", cmd.Name())
		}
	}
	help := clitest.MustRun(t, "help")
	for _, group := range root.Groups() {
		if !strings.Contains(help, "\n"+group.Title+"\n  ") {
			t.Errorf("help lists no commands under %q:\n%s", group.Title, help)
		}
	}
}

// aliasedCommands maps each subcommand of node and service to its top-level equivalent.
var aliasedCommands = map[string]string{
	"node ls": "nodes", "node rm": "remove", "node drain": "drain", "node undrain": "undrain",
	"service ls": "ls", "service rm": "delete",
}

func TestSubcommandsActLikeTopLevelCommands(t *testing.T) {
	arguments := map[string]string{"remove": "n1 --force", "drain": "n1 --deadline 5m", "undrain": "n1", "delete": "acts --yes"}
	for sub, top := range aliasedCommands {
		t.Run(sub, func(t *testing.T) {
			// Each command gets a new cluster, and must leave it with the same events.
			result := func(command, format string) string {
				clitest.ServeFakeLeader(t)
				clitest.WriteTestFile(t, "acts.yaml", "name: acts\nimage: acts:1\n")
				clitest.MustRun(t, "apply", "-f", "acts.yaml")
				return clitest.MustRun(t, strings.Fields(command+" "+arguments[top]+" -o "+format)...) + clitest.MustRun(t, "events")
			}
			for _, format := range []string{"table", "json"} {
				if got, want := result(sub, format), result(top, format); got != want {
					t.Errorf("%s printed\n%s\nbut %s printed\n%s", sub, got, top, want)
				}
			}
		})
	}
}

func TestSubcommandsShareFlagsAndCompletion(t *testing.T) {
	clitest.ServeActs(t)
	for sub, top := range aliasedCommands {
		for _, prefix := range []string{"", "--"} {
			complete := func(command string) string {
				return clitest.MustRun(t, slices.Concat([]string{"__complete"}, strings.Fields(command), []string{prefix})...)
			}
			withoutHelp := func(out string) []string {
				return slices.DeleteFunc(strings.Split(out, "\n"), func(line string) bool { return strings.HasPrefix(line, "--help") })
			}
			if got, want := withoutHelp(complete(sub)), withoutHelp(complete(top)); !slices.Equal(got, want) {
				t.Errorf("%s %s completes to %q, want %q", sub, prefix, got, want)
			}
		}
		clitest.WantOutput(t, sub+" --help", "Examples: orchctl "+sub)
	}
}

func TestUnknownSubcommandFails(t *testing.T) {
	for _, parent := range []string{"node", "service", "volume", "ca", "cert", "registry", "snapshot", "token", "gossip", "dev"} {
		clitest.WantRejected(t, parent+" dance", `unknown command "dance" for "orchctl `+parent+`"`)
		clitest.WantOutput(t, parent, "Available Commands:")
	}
}

func TestUnknownCommandsGetSuggestions(t *testing.T) {
	for typed, want := range map[string]string{"deploy": "apply", "up": "apply", "services": "ls", "list": "ls", "inspect": "get", "rm": "delete"} {
		if _, err := clitest.Run(t, typed); err == nil || !strings.Contains(err.Error(), "\t"+want+"\n") {
			t.Errorf("orchctl %s: error = %v, want a suggestion of %s", typed, err, want)
		}
	}
}
