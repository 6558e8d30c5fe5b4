package runner

import (
	"orch/fsm"
	"orch/fsm/appspec"
)

// unsealCommand returns a command of the sealed spec s with its secrets filled in.
func (r *Runner) unsealCommand(s appspec.Spec, command []string) ([]string, error) {
	if len(s.SecretArgs) == 0 {
		return command, nil
	}
	s, err := r.cfg.Unseal(s)
	if err != nil {
		return nil, err
	}
	return s.ExpandSecrets(command), nil
}

// redactSecrets hides the secrets of a service in a text from the engine or a container, before it is
// logged or becomes a reason in the state.
func (r *Runner) redactSecrets(service, text string) string {
	if text == "" || text == fsm.ReasonOutOfMemory { // our own words, whatever values are sealed
		return text
	}
	sv, _ := r.views.View().Service(service)
	return sv.RedactSecrets(text, r.cfg.Unseal)
}
