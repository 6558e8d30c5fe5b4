package takeover

import (
	"regexp"
	"slices"
	"strings"
)

// settingRE matches the variables, besides HOME, by which orchctl finds the cluster, Docker and the project.
var settingRE = regexp.MustCompile(`^((ORCH|DOCKER|COMPOSE)_\w+|XDG_CONFIG_HOME|SSH_AUTH_SOCK)$`)

// sudoCommand returns a sudo that keeps the user's settings. It names each variable, because sudo-rs ignores -E.
func sudoCommand(environment []string) string {
	names := []string{"HOME"}
	for _, entry := range environment {
		if name, _, _ := strings.Cut(entry, "="); settingRE.MatchString(name) {
			names = append(names, name)
		}
	}

	slices.Sort(names)
	return "sudo --preserve-env=" + strings.Join(names, ",")
}
