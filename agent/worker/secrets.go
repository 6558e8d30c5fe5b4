package worker

import "orch/fsm"

// revealCommand returns a command of the sealed spec s with its secrets filled in.
func (w *Worker) revealCommand(s fsm.Spec, command []string) ([]string, error) {
	if len(s.SecretArgs) == 0 {
		return command, nil
	}
	s, err := w.cfg.Reveal(s)
	if err != nil {
		return nil, err
	}
	return s.ExpandSecrets(command), nil
}

// redactSecrets hides the secret arguments of a service in a text from the engine or a container,
// before it is logged or becomes a reason in the state.
func (w *Worker) redactSecrets(service, text string) string {
	if text == "" {
		return ""
	}
	sv, _ := w.views.View().Service(service)
	for _, revision := range sv.Revisions {
		if len(revision.Spec.SecretArgs) == 0 {
			continue
		}
		if s, err := w.cfg.Reveal(revision.Spec); err == nil { // otherwise no container got its secrets
			text = s.RedactSecrets(text)
		}
	}
	return text
}
