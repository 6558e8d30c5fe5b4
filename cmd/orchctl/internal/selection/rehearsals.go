package selection

import (
	"crypto/rand"
	"regexp"
	"strings"

	"orch/agent/api"
)

var rehearsalNameRE = regexp.MustCompile(`^rehearsal-[a-z2-7]{4}$`)

// NewRehearsalName returns a random name for a rehearsal.
func NewRehearsalName() string { return "rehearsal-" + strings.ToLower(rand.Text()[:4]) }

// IsRehearsalName reports whether NewRehearsalName may have made a name. Use it only for wording.
func IsRehearsalName(name string) bool { return rehearsalNameRE.MatchString(name) }

// PreviewKind returns what messages call a project that has a parent: "preview" or "rehearsal".
func PreviewKind(p api.ProjectInfo) string {
	if IsRehearsalName(strings.TrimPrefix(p.Name, p.PreviewOf+"-")) {
		return "rehearsal"
	}
	return "preview"
}
