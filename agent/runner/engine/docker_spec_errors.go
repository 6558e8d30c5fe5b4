package engine

import (
	"fmt"
	"regexp"
)

// specError is an engine error caused by a key in the spec.
type specError struct {
	Advice string
	err    error
}

func (e specError) Error() string { return e.Advice + ": " + e.err.Error() }
func (e specError) Unwrap() error { return e.err }

// Reason returns what to change, without the engine's own message.
func (e specError) Reason() string { return e.Advice }

// missingAccount matches the text of moby/sys/user, which dockerd uses too.
var missingAccount = regexp.MustCompile(`unable to find (user|group) ([^\s:]+)`)

// explainUserError names the user or group that an image lacks.
func explainUserError(err error) error {
	m := missingAccount.FindStringSubmatch(err.Error())
	if m == nil {
		return fmt.Errorf("look up the user in the image: %w", err)
	}
	return specError{fmt.Sprintf("the image has no %s %s; use a %[1]s that exists in the image, or a numeric ID", m[1], m[2]), err}
}
