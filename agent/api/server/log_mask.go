package server

import (
	"bytes"
	"io"
	"net/http"

	"orch/fsm"
)

// secretMask returns the mask for a user with the role read, and nil for other callers. A user who may deploy can
// read the secrets with exec, and a node masks what it passes on.
func (s *Server) secretMask(r *http.Request) *fsm.SecretMask {
	if s.identify(r).Role != fsm.RoleRead || s.backend.Unsealer == nil {
		return nil
	}
	return fsm.NewSecretMask(s.wholeView, s.backend.Unsealer.Unseal)
}

// maskingWriter hides the secrets of a service in whole lines, because a write may end inside a secret.
type maskingWriter struct {
	to      io.Writer
	mask    *fsm.SecretMask
	service string
	partial []byte // bounded, because the log reader splits long lines
}

func (w *maskingWriter) Write(p []byte) (int, error) {
	if w.mask == nil {
		return w.to.Write(p)
	}

	end := bytes.LastIndexByte(p, '\n') + 1
	w.partial = append(w.partial, p[:end]...)
	var err error
	if end > 0 {
		err = w.flush()
	}
	w.partial = append(w.partial, p[end:]...)
	return len(p), err
}

func (w *maskingWriter) flush() error {
	lines := w.partial
	w.partial = nil
	for line := range bytes.Lines(lines) {
		if _, err := io.WriteString(w.to, w.mask.Hide(w.service, string(line))); err != nil {
			return err
		}
	}
	return nil
}
