package appspec

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// WithoutBackups also removes the secrets that only the backups name. The result shares neither its
// volumes nor its secrets with s.
func (s Spec) WithoutBackups() Spec {
	all := s
	s.Volumes, s.SecretArgs = slices.Clone(s.Volumes), maps.Clone(s.SecretArgs)
	for i := range s.Volumes {
		s.Volumes[i].Backup = nil
	}
	namedBefore, namedNow := all.secretReferences(), s.secretReferences()
	maps.DeleteFunc(s.SecretArgs, func(name, _ string) bool { return namedBefore[name] && !namedNow[name] })
	if len(s.SecretArgs) == 0 {
		s.SecretArgs = nil
	}
	return s
}

// secretReferences returns the names of the secrets that any key of s refers to.
func (s Spec) secretReferences() map[string]bool {
	text, _ := json.Marshal(s) // every spec in the state was read from JSON
	names := map[string]bool{}
	for _, match := range secretReferenceRE.FindAllSubmatch(text, -1) {
		names[string(match[1])] = true
	}
	return names
}

// AdoptSecrets copies the secrets that a command of source names, and returns the command for s. If
// s needs another value under the same name, the copy is called NAME@2. adopted has the names of
// the copies so far.
func (s *Spec) AdoptSecrets(source Spec, command []string, adopted map[string]bool) []string {
	command = slices.Clone(command)
	for i, arg := range command {
		command[i] = secretReferenceRE.ReplaceAllStringFunc(arg, func(reference string) string {
			name := secretReferenceRE.FindStringSubmatch(reference)[1]
			value, defined := source.SecretArgs[name]
			if !defined {
				return reference
			}
			name = sealedSecretName(name)
			for n := 2; s.SecretArgs[name] != value && (adopted[name] || s.secretReferences()[name]); n++ {
				name = sealedSecretName(name) + "@" + strconv.Itoa(n)
			}
			s.SecretArgs, adopted[name] = mergeNames(s.SecretArgs, map[string]string{name: value}), true
			return "${secret:" + name + "}"
		})
	}
	return command
}

// sealedSecretName returns the name under which a secret was sealed. The state machine has no key,
// so it cannot seal a copy under another.
func sealedSecretName(name string) string {
	name, _, _ = strings.Cut(name, "@")
	return name
}

// AlignBackups makes volumes with settings from different revisions agree, as those of one container
// must. The quiesce of the current spec wins. Unless all can be restored automatically, none is.
func (s *Spec) AlignBackups(current Spec) {
	copied := func(v Volume) bool { return v.Backup != nil && v.Backup.Method() != StandbyDump }
	stored := slices.DeleteFunc(slices.Clone(s.Volumes), Volume.PerNode)
	restorable := !slices.ContainsFunc(stored, func(v Volume) bool {
		return !v.Restores() || !copied(v) || v.RestoreDelay() != stored[0].RestoreDelay()
	})
	copies := slices.DeleteFunc(slices.Concat(current.Volumes, s.Volumes), func(v Volume) bool {
		_, mounted := s.Volume(v.Name)
		return !mounted || !copied(v)
	})
	for i, v := range s.Volumes {
		if v.Restores() && !restorable {
			s.Volumes[i].IfLost, s.Volumes[i].RestoreAfter = "", 0
		}
		if copied(v) && v.Backup.Method() != copies[0].Backup.Method() {
			v.Backup.Quiesce = copies[0].Backup.Quiesce
		}
	}
}
