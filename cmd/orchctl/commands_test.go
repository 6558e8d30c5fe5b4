package main

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm"
)

func TestEveryCommandIsInAGroup(t *testing.T) {
	root := (&app{}).rootCommand()
	root.InitDefaultHelpCmd()
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		if !root.ContainsGroup(cmd.GroupID) && cmd.Name() != "connection" {
			t.Errorf("command %s is in no group: add it in addCommands", cmd.Name())
		}
	}
	help := mustRun(t, "help")
	for _, group := range root.Groups() {
		if !strings.Contains(help, "\n"+group.Title+"\n  ") {
			t.Errorf("help lists no commands under %q:\n%s", group.Title, help)
		}
	}
}

func TestListShowsServices(t *testing.T) {
	serveFakeLeader(t)
	wantOutput(t, "ls", "no services", "orchctl apply -f")
	if out := mustRun(t, "ls", "-o", "json"); out != "[]\n" {
		t.Errorf("ls -o json without services = %q, want an empty list", out)
	}

	writeTestFile(t, "two.yaml", "name: acts\nimage: acts:1\n---\nname: web\nimage: web:1\n")
	mustRun(t, "apply", "-f", "two.yaml")
	wantOutput(t, "ls", "SERVICE PROJECT STATE READY IMAGE ADDRESS AGE CAUSE", "acts - updating 0/0 acts:1 *", "web - updating 0/0 web:1 *")
	var services []api.ServiceStatus
	if err := json.Unmarshal([]byte(mustRun(t, "ls", "-o", "json")), &services); err != nil || len(services) != 2 || services[1].Name != "web" {
		t.Errorf("ls -o json = %+v, %v; want acts and web", services, err)
	}

	serveFakeLeader(t).Store = fsm.NewStore() // a node without a cluster
	wantRejected(t, "ls", "orchctl init")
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
				serveFakeLeader(t)
				writeTestFile(t, "acts.yaml", "name: acts\nimage: acts:1\n")
				mustRun(t, "apply", "-f", "acts.yaml")
				return mustRun(t, strings.Fields(command+" "+arguments[top]+" -o "+format)...) + mustRun(t, "events")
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
	serveActs(t)
	for sub, top := range aliasedCommands {
		for _, prefix := range []string{"", "--"} {
			complete := func(command string) string {
				return mustRun(t, slices.Concat([]string{"__complete"}, strings.Fields(command), []string{prefix})...)
			}
			withoutHelp := func(out string) []string {
				return slices.DeleteFunc(strings.Split(out, "\n"), func(line string) bool { return strings.HasPrefix(line, "--help") })
			}
			if got, want := withoutHelp(complete(sub)), withoutHelp(complete(top)); !slices.Equal(got, want) {
				t.Errorf("%s %s completes to %q, want %q", sub, prefix, got, want)
			}
		}
		wantOutput(t, sub+" --help", "Examples: orchctl "+sub)
	}
}

func TestServiceRemovePromptsOnTerminal(t *testing.T) {
	l := serveActs(t)
	if _, err := openPseudoTerminal(t).WriteString("n\n"); err != nil {
		t.Fatal(err)
	}
	wantRejectedWithoutChange(t, l, "service rm acts", "nothing was done")
}

func TestUnknownSubcommandFails(t *testing.T) {
	for _, parent := range []string{"node", "service", "volume", "ca", "cert", "registry", "snapshot", "token", "gossip", "dev"} {
		wantRejected(t, parent+" dance", `unknown command "dance" for "orchctl `+parent+`"`)
		wantOutput(t, parent, "Available Commands:")
	}
}

func TestUnknownCommandsGetSuggestions(t *testing.T) {
	for typed, want := range map[string]string{"deploy": "apply", "up": "apply", "services": "ls", "list": "ls", "inspect": "get", "rm": "delete"} {
		if _, err := runCLI(t, typed); err == nil || !strings.Contains(err.Error(), "\t"+want+"\n") {
			t.Errorf("orchctl %s: error = %v, want a suggestion of %s", typed, err, want)
		}
	}
}
