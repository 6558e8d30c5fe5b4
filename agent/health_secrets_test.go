package agent

import (
	"strings"
	"testing"

	"orch/fsm"
)

func TestHealthCommandOutputHasNoSecretsOrEscapes(t *testing.T) {
	commands, row := startDumpSource(t)
	spec := fsm.Spec{SecretEnv: map[string]string{"TOKEN": "correct-horse-battery"}}
	v := &fsm.State{}
	v.Services = []fsm.Service{{Name: row.Service, Spec: spec, Revisions: []fsm.Revision{{Spec: spec}}}}
	run := withSecrets(healthCommandRunner(commands.engine, commands.clusterID), func() *fsm.State { return v }, commands.unseal)
	for script, want := range map[string]string{
		`printf '\033[2Jbad correct-horse-battery\033]0;title\007'`: "bad (secret)",
		`printf 'correct-horse-battery%01010d' 0`:                   "(secret)" + strings.Repeat("0", 1010), // the engine keeps 1 KiB
	} {
		if result, err := run(t.Context(), row, []string{"sh", "-c", script + "; exit 1"}); err != nil || result.Output != want {
			t.Errorf("%s: output = %.40q, error = %v, want %.40q", script, result.Output, err, want)
		}
	}
}
