package root_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

// The arguments in exitCases name production's services and volume, or the cluster.
func TestScopedUserCannotTouchProduction(t *testing.T) {
	check := clitest.ServeProduction(t)
	forEachCommand(t, func(t *testing.T, name string, c exitCase) {
		if c.local {
			return
		}
		for _, flags := range []string{"", "--project=shop", "--project=", "-o=json"} {
			line := strings.Join([]string{name, "--yes", flags, c.args}, " ")
			out, err := clitest.Run(t, strings.Fields(line)...)
			if err != nil {
				out += err.Error()
			} else if c.args != "" && (flags == "--project=shop" || !strings.HasPrefix(c.args, "-")) {
				t.Errorf("%s succeeded:\n%s", line, out)
			}
			check(t, line, out)
		}
	})
	for _, line := range []string{"get db", "get db --revision 1", "ps db", "job ls db", "logs db --previous", "volume export data --live",
		"volume restore data --as copy --yes", "volume import data --replace --yes", "down -p shop --volumes --yes", "stop -p shop --yes"} {
		out, err := clitest.Run(t, strings.Fields(line)...)
		if err == nil {
			t.Fatalf("%s succeeded:\n%s", line, out)
		}
		check(t, line, out+err.Error())
	}
}
