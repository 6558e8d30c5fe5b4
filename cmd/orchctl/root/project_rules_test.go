package root_test

import (
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"orch/cmd/orchctl/root/clitest"
)

func TestEveryCommandWithNamesKnowsItsProject(t *testing.T) {
	c := clitest.ServeTwoCopies(t, false)
	clitest.WriteTestFile(t, "other.yaml", "name: other\nproject: live\nimage: a:1\nprivate: true\nvolumes: [{name: theirs, target: /d, scope: cluster}]\n")
	clitest.MustRun(t, "apply", "-f", "other.yaml", "--yes")
	for _, cmd := range leafCommands(clitest.Tree(io.Discard, io.Discard)) {
		name := commandName(cmd)
		if name == "postgres create" { // it needs a database; postgres/attach_test.go has this case
			continue
		}
		if name == "apply" { // its services are those of the file, and never another project's
			continue
		}
		var lines []string
		switch usage := strings.Fields(cmd.Use + " -")[1]; {
		case strings.Contains(usage, "SERVICE"), strings.Contains(usage, "VOLUME"), cmd.Parent().Name() == "volume" && usage == "NAME":
			arg := "theirs"
			if strings.Contains(usage, "SERVICE") {
				arg = "other"
			}
			if len(strings.Fields(cmd.Use)) > 2 {
				arg += " 2"
			}
			if lines = append(lines, arg); strings.Contains(usage, "…") {
				lines = append(lines, "web "+arg)
			}
		case strings.Contains(cmd.Use, "SERVICE"):
			t.Errorf("%s: selection.Rule only handles names in the first arguments", name)
		}
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if f.Name == "service" || f.Name == "volume" {
				lines = append(lines, "--"+f.Name+" "+map[string]string{"service": "other", "volume": "theirs"}[f.Name])
			}
		})
		for _, line := range lines { // a failure here usually means that the command does not use selection.Bind
			clitest.WantRejectedWithoutChange(t, c.FakeLeader, name+" -p staging "+line, "belongs to project live, not to staging")
		}
	}
}

func TestEveryListKnowsItsProject(t *testing.T) {
	clitest.ServeTwoCopies(t, false)
	lists := regexp.MustCompile(`^(List|Show|Print|Back up) .*\b(services?|volumes?|containers|jobs|backups)\b`)
	var checked []string
	for _, cmd := range leafCommands(clitest.Tree(io.Discard, io.Discard)) {
		if lists.MatchString(cmd.Short) && cmd.ValidateArgs(nil) == nil {
			checked = append(checked, commandName(cmd))
			clitest.WantRejected(t, commandName(cmd)+" -p none", "no such project") // or it does not use selection.Bind
		}
	}
	for _, name := range []string{"ls", "ps", "volume ls", "job ls", "backup status"} {
		if !slices.Contains(checked, name) {
			t.Errorf("checked %q, want %s among them", checked, name)
		}
	}
}
