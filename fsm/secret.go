package fsm

import (
	"maps"
	"slices"
)

// Secrets returns s with each of its secret values as turn gives it back. The value stands at
// key; name is that of the variable or, for a file, its path, so that no two are alike.
func (s Spec) Secrets(convert func(key, name, value string) (string, error)) (Spec, error) {
	var err error
	s.SecretEnv = maps.Clone(s.SecretEnv)
	for _, name := range sortedKeys(s.SecretEnv) {
		if s.SecretEnv[name], err = convert("secret_env."+name, name, s.SecretEnv[name]); err != nil {
			return s, err
		}
	}
	s.Files = slices.Clone(s.Files)
	for i, f := range s.Files {
		if !f.Secret {
			continue
		}
		if s.Files[i].Content, err = convert("files "+f.Target, f.Target, f.Content); err != nil {
			return s, err
		}
	}
	return s, nil
}

// HasSecrets says whether any value of it is secret.
func (s Spec) HasSecrets() bool {
	return len(s.SecretEnv) > 0 || slices.ContainsFunc(s.Files, func(f File) bool { return f.Secret })
}
