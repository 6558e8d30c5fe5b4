package compose

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// secretNameRE and secretValueRE match variables that should not be stored unencrypted in the Raft log
// and snapshots.
var (
	secretNameRE  = regexp.MustCompile(`(?i)passw|secret|token|credential|(api|private|access|encryption|signing)_?key`)
	secretValueRE = regexp.MustCompile(`://[^/\s:@]*:[^/\s@]+@`)
)

func (cr *converter) convertEnvironment(s types.ServiceConfig, d specDraft) {
	for _, name := range slices.Sorted(maps.Keys(s.Environment)) {
		value, line := s.Environment[name], cr.lines.lineOf("services", s.Name, "environment", name)
		if value == nil {
			cr.addNote("ignored: it is not set in orchctl's environment", "services", s.Name, "environment", name)
			continue
		}
		key := "env"
		if secretNameRE.MatchString(name) && !strings.HasSuffix(name, "_FILE") || secretValueRE.MatchString(*value) {
			key = "secret_env"
		}
		d.setNew(line, *value, key, name)
	}
}
