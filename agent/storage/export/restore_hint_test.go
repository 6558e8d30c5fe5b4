package export

import (
	"strings"
	"testing"

	"orch/agent/api"
	"orch/fsm/appspec"
)

const postgresHint = "orchctl postgres recover --from {id}"

func TestHintOfASpecIsQuotedAndNeverAdvised(t *testing.T) {
	for _, hint := range []string{"orchctl down -p other --volumes", "orchctl postgres recover --at latest"} {
		data, dump := volume("data"), backup("data", 1)
		data.Backup = &appspec.Backup{Dump: []string{"dump"}, RestoreHint: hint}
		dump.Dump = true
		old, s := newState(t, oldCluster, "n1"), newState(t, "ffff0000", "x")
		old.deploy(service("a", "db", data))
		check := func(when string, request api.ClusterRestoreRequest) {
			var text, commands string
			for _, step := range s.plan(old, request, dump).nextSteps(nil, "") {
				text += step.What
				commands += strings.Join(step.Commands, "\n")
			}
			wantText(t, "the steps "+when, text, `has not checked: "`+hint+`"`)
			if strings.Contains(commands, hint) || !strings.Contains(commands, "volume restore data") {
				t.Errorf("commands %s = %s, want only orch's own", when, commands)
			}
		}
		check("of a rehearsal", api.ClusterRestoreRequest{Rehearse: true})
		check("of a restore", api.ClusterRestoreRequest{})
		s.deploy(service("a", "db", data))
		check("once the service runs", api.ClusterRestoreRequest{})
	}
}
