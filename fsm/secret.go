package fsm

import (
	"maps"
	"slices"
)

// MapSecrets returns s with each secret value replaced by the result of convert. key is the value's
// key in the spec, and name is the variable's name or the file's path, which is unique.
func (s Spec) MapSecrets(convert func(key, name, value string) (string, error)) (Spec, error) {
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

// HasSecrets reports whether the spec has any secret values.
func (s Spec) HasSecrets() bool {
	return len(s.SecretEnv) > 0 || slices.ContainsFunc(s.Files, func(f File) bool { return f.Secret })
}
