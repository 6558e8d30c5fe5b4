package export

import (
	"fmt"
	"strings"

	"orch/fsm/appspec"
)

// builtInCommands has the command for each restore_hint that a release has given the replicated PostgreSQL.
var builtInCommands = map[string]string{
	"sudo /usr/lib/orch/postgres/postgres recover --from {id}": "orchctl postgres recover --from {id}",

	"orchctl postgres recover --from {id}": "orchctl postgres recover --from {id}",
	"orchctl postgres recover --at latest": "orchctl postgres recover --at latest",
}

// dumpHint is what the next steps make of a restore_hint. At most one field is set.
type dumpHint struct {
	command string // orch's own, which replaces the general commands
	note    string // a sentence that quotes the user's text, followed by a space
}

// newDumpHint never advises the text of a spec, because its author may have fewer rights than the admin who reads it.
func newDumpHint(owner appspec.Spec, text, backupID string) dumpHint {
	if text == "" {
		return dumpHint{}
	}
	mayBeBuiltIn := owner.Project == "postgres" || owner.Project == ""
	if command, ok := builtInCommands[text]; ok && mayBeBuiltIn {
		return dumpHint{command: strings.ReplaceAll(command, "{id}", backupID)}
	}
	return dumpHint{note: fmt.Sprintf("The service's spec has a restore_hint, which orch has not checked: %q. ",
		strings.ReplaceAll(text, "{id}", backupID))}
}

// hasBuiltInHint reports whether one of orch's commands loads all dumps of a service.
func hasBuiltInHint(spec appspec.Spec) bool {
	for _, v := range spec.Volumes {
		if v.Backup != nil && newDumpHint(spec, v.Backup.RestoreHint, "").command != "" {
			return true
		}
	}
	return false
}
