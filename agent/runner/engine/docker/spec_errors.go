package docker

import (
	"fmt"
	"regexp"

	"orch/agent/runner/engine"
)

// missingAccount matches the text of moby/sys/user, which dockerd uses too.
var missingAccount = regexp.MustCompile(`unable to find (user|group) ([^\s:]+)`)

// explainUserError names the user or group that an image lacks.
func explainUserError(err error) error {
	m := missingAccount.FindStringSubmatch(err.Error())
	if m == nil {
		return fmt.Errorf("look up the user in the image: %w", err)
	}
	advice := fmt.Sprintf("the image has no %s %s; use a %[1]s that exists in the image, or a numeric ID", m[1], m[2])
	return engine.SpecError{Advice: advice, Err: err}
}
