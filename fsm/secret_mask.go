package fsm

import (
	"strings"
	"sync"

	"orch/fsm/appspec"
)

// SecretMask hides the secrets of services in a stream of their output. It decrypts them once for each revision, and
// so should last no longer than a request. It is safe for concurrent use. A nil SecretMask hides nothing.
type SecretMask struct {
	view   func() *State
	unseal func(appspec.Spec) (appspec.Spec, error)

	mu       sync.Mutex
	services map[string]maskedService
}

type maskedService struct {
	revision uint64 // the newest one that forms covers
	forms    secretForms
}

// NewSecretMask returns a mask for the secrets that view has at the time of each line.
func NewSecretMask(view func() *State, unseal func(appspec.Spec) (appspec.Spec, error)) *SecretMask {
	return &SecretMask{view: view, unseal: unseal, services: map[string]maskedService{}}
}

// Hide is like Service.RedactSecrets, but returns a text without secrets unchanged, with its escape sequences.
func (m *SecretMask) Hide(service, text string) string {
	if m == nil {
		return text
	}

	forms := m.formsOf(service)
	plain := PlainText(text)
	for form := range forms {
		if strings.Contains(text, form) || strings.Contains(plain, form) {
			return forms.redact(text)
		}
	}
	return text
}

func (m *SecretMask) formsOf(service string) secretForms {
	m.mu.Lock()
	defer m.mu.Unlock()

	known := m.services[service]
	sv, exists := m.view().Service(service)
	if !exists || sv.Newest().Number == known.revision {
		return known.forms
	}

	forms := secretForms{} // a new map, because other goroutines may be reading the old one
	forms.addService(sv, m.unseal)
	m.services[service] = maskedService{revision: sv.Newest().Number, forms: forms}
	return forms
}
