package plan

import (
	"regexp"
	"slices"
	"strings"

	"orch/fsm/appspec"
)

// pumaCommandRE matches Puma and the server of Rails, also in a shell script, but not a task such as 'rails jobs:work'.
var pumaCommandRE = regexp.MustCompile(`(^|[\s/;&"'])(puma|rails\s+(s|server))($|[\s;&"'])`)

// keepAliveNote advises keep_alive for a new service that runs Puma, whose threads stay with kept connections.
func keepAliveNote(spec appspec.Spec, p Plan) string {
	servesHTTP1 := spec.Protocol != appspec.TCP && spec.Protocol != appspec.HTTP2 && !spec.RunOnce
	if p.Base != 0 || spec.KeepAlive != nil || !servesHTTP1 {
		return ""
	}
	if !pumaCommandRE.MatchString(strings.Join(slices.Concat(spec.Entrypoint, spec.Command), " ")) {
		return ""
	}

	return "Puma before version 7 lets requests time out when connections to it are reused: " +
		"set 'keep_alive: false' (in a Compose file, under x-orch)"
}
