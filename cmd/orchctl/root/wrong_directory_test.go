package root_test

import (
	"fmt"
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"orch/cmd/orchctl/root/clitest"
)

// wrongDirectoryCases has every command that takes a service or a volume. It sorts their arguments by what
// happens in a terminal if the directory's file defines the name, but only another project has it.
var wrongDirectoryCases = map[string]struct{ refuses, asks, warns []string }{
	"delete":         {refuses: []string{"db --yes", "none db"}},
	"service rm":     {refuses: []string{"db --yes"}},
	"env set":        {refuses: []string{"A=1 --service db --wait 0"}},
	"env unset":      {refuses: []string{"A --service db --wait 0"}},
	"env cp":         {refuses: []string{"web db --wait 0"}},
	"volume rm":      {refuses: []string{"db-data --yes", "db-data.2 --yes"}},
	"volume accept":  {refuses: []string{"db-data --yes"}},
	"volume import":  {refuses: []string{"db-data --yes"}},
	"volume move":    {refuses: []string{"db-data n2 --abandon-data --yes"}, asks: []string{"db-data n2"}},
	"volume backup":  {asks: []string{"db-data"}},
	"volume verify":  {asks: []string{"db-data"}},
	"volume export":  {warns: []string{"db-data"}},
	"volume backups": {warns: []string{"db-data"}},
	"volume restore": {
		refuses: []string{"db-data --yes", "db-data --stdout=false --yes"},
		asks:    []string{"db-data --as new", "db-data --cancel", "db-data --stdout", "db-data --path a --to b"},
	},

	"stop":        {asks: []string{"db --wait 0"}, warns: []string{"db --wait 0 --yes"}},
	"start":       {asks: []string{"db --wait 0"}},
	"restart":     {asks: []string{"db"}},
	"scale":       {asks: []string{"web 2"}},
	"rollback":    {asks: []string{"db"}},
	"exec":        {asks: []string{"db -- true"}},
	"run":         {asks: []string{"db -- true"}},
	"cp":          {asks: []string{"db:/etc/hosts hosts", ". db:/data"}},
	"forward":     {asks: []string{"db no-port"}},
	"job run":     {asks: []string{"db/report"}},
	"backup open": {asks: []string{"db"}},
	"chaos":       {asks: []string{"crash --service db"}},

	"get":      {warns: []string{"db"}},
	"describe": {warns: []string{"db"}},
	"history":  {warns: []string{"db"}},
	"ps":       {warns: []string{"db"}},
	"logs":     {warns: []string{"db"}},
	"events":   {warns: []string{"db"}},
	"stats":    {warns: []string{"db"}},
	"clients":  {warns: []string{"db"}},
	"requests": {warns: []string{"db"}},
	"env ls":   {warns: []string{"--service db"}},
	"job ls":   {warns: []string{"db"}},
	"job logs": {warns: []string{"db/report"}},

	"postgres create": {}, // its --service needs --project
	"apply":           {}, // its services are those of the file
}

func takesNames(cmd *cobra.Command) bool {
	hasFlag := cmd.Flags().Lookup("service") != nil || cmd.Flags().Lookup("volume") != nil
	return hasFlag || regexp.MustCompile(`SERVICE|VOLUME|^orchctl (volume|env) \S+ \[?[A-Z]`).MatchString(cmd.UseLine())
}

// enterWrongDirectory leaves the file of project live in the directory, as that of a project that was never applied.
func enterWrongDirectory(t *testing.T) *clitest.VolumeCluster {
	c := clitest.ServeTwoCopies(t, false)
	clitest.WriteTestFile(t, "compose.yaml", "name: blog\n"+clitest.ShopFile)
	return c
}

func TestEveryCommandGuardsAgainstTheWrongDirectory(t *testing.T) {
	for _, cmd := range leafCommands(clitest.Tree(io.Discard, io.Discard)) {
		if _, listed := wrongDirectoryCases[commandName(cmd)]; takesNames(cmd) && !listed {
			t.Errorf("command %q has no entry in wrongDirectoryCases", commandName(cmd))
		}
	}

	for name, lines := range wrongDirectoryCases {
		t.Run(name, func(t *testing.T) {
			c := enterWrongDirectory(t)
			if strings.HasPrefix(name, "env ") { // with a valid file, they mean the project's own absent service
				clitest.WriteTestFile(t, "compose.yaml", "name: blog\nservices: [\n")
			}
			fmt.Fprint(clitest.OpenPseudoTerminal(t), strings.Repeat("n\n", 10))

			for _, args := range lines.refuses {
				clitest.WantRejectedWithoutChange(t, c.FakeLeader, name+" "+args, "pass -p live")
			}

			for _, args := range lines.asks {
				before := c.View().Applied
				_, stderr, err := clitest.RunWithStreams(t, name+" "+args)
				if err == nil || !strings.Contains(stderr, "of project live? [y/N]") || c.View().Applied != before {
					t.Errorf("%s: stderr %q, error %v; want a question, and no change", args, stderr, err)
				}
			}

			for _, args := range lines.warns {
				_, stderr, err := clitest.RunWithStreams(t, name+" "+args)
				if !strings.Contains(stderr, "of project live (choose") || strings.Contains(stderr, "[y/N]") {
					t.Errorf("%s: stderr %q, error %v; want only a warning", args, stderr, err)
				}
			}
		})
	}
}

func TestChangeFromTheWrongDirectoryGoesOnInAScriptOrIfConfirmed(t *testing.T) {
	c := enterWrongDirectory(t)
	out, _ := c.WithInput(nil, "stop web --wait 0")
	clitest.WantText(t, out, "warning: project blog")
	_, err := c.WithInput(nil, "service rm web")
	clitest.WantError(t, err, "pass -p live")

	fmt.Fprintln(clitest.OpenPseudoTerminal(t), "y")
	clitest.WantOutput(t, "stop db --wait 0", "[y/N]")
	if got := clitest.EventOrder(c, "service-stopped"); got != "web db" {
		t.Errorf("stopped %q, want web and db", got)
	}

	clitest.MustRun(t, "service", "rm", "web", "-p", "live", "--yes")
}
