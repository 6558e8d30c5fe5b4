package fsm

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// WithCurrentBackups returns a spec from an earlier revision or a snapshot with the backup settings
// that its volumes have now, and with the secrets that those name. Below ProjectLevel it returns the
// spec as it is.
func (s *State) WithCurrentBackups(earlier Spec) Spec {
	if s.AtLevel() < ProjectLevel || len(earlier.Volumes) == 0 {
		return earlier
	}

	sv, _ := s.Service(earlier.Name)
	if slices.ContainsFunc(earlier.Volumes, func(v Volume) bool { _, _, declared := s.BackupOwner(v.Name); return declared }) {
		earlier = s.withCurrentScopes(sv.Spec, earlier)
	}

	kept, adopted := earlier.withoutBackups(), map[string]bool{}
	for i, v := range earlier.Volumes {
		if v.perNode() {
			continue
		}

		source := s.backupSource(sv, earlier, v.Name)
		now, _ := source.Volume(v.Name)
		if v.restores() || now.restores() {
			kept.Volumes[i].IfLost, kept.Volumes[i].RestoreAfter = now.IfLost, now.RestoreAfter
			if kept.Volumes[i].perNode() {
				kept.Volumes[i].IfLost = ""
			}
		}

		if now.Backup == nil {
			continue
		}

		backup := *now.Backup
		if _, _, declared := s.BackupOwner(v.Name); !declared && backup.Keep.keepsLess(s.currentRetention(v.Name)) {
			backup.Keep = s.currentRetention(v.Name)
		}

		backup.Dump, backup.Verify = kept.adoptSecrets(source, backup.Dump, adopted), kept.adoptSecrets(source, backup.Verify, adopted)
		kept.Volumes[i].Backup = &backup
	}

	kept.alignBackups(sv.Spec)
	return kept
}

// backupSource returns the spec that has the latest backup settings of a service's volume. It is
// empty if another service has taken over the backup.
func (s *State) backupSource(sv Service, earlier Spec, volume string) Spec {
	if _, mounted := sv.Spec.Volume(volume); mounted && !sv.Removing {
		return sv.Spec
	}
	source := earlier
	for _, r := range sv.Revisions {
		if _, mounted := r.Spec.Volume(volume); mounted {
			source = r.Spec
		}
	}
	ours, _ := source.Volume(volume)
	if _, theirs, declared := s.BackupOwner(volume); declared && !reflect.DeepEqual(ours.Backup, theirs.Backup) {
		return Spec{}
	}
	return source
}

// withoutBackups also removes the secrets that only the backups name. The result shares neither its
// volumes nor its secrets with s.
func (s Spec) withoutBackups() Spec {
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

// adoptSecrets copies the secrets that a command of source names, and returns the command for s. If
// s needs another value under the same name, the copy is called NAME@2. adopted has the names of
// the copies so far.
func (s *Spec) adoptSecrets(source Spec, command []string, adopted map[string]bool) []string {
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

// alignBackups makes volumes with settings from different revisions agree, as those of one container
// must. The quiesce of the current spec wins. Unless all can be restored automatically, none is.
func (s *Spec) alignBackups(current Spec) {
	copied := func(v Volume) bool { return v.Backup != nil && v.Backup.Method() != StandbyDump }
	stored := slices.DeleteFunc(slices.Clone(s.Volumes), Volume.perNode)
	restorable := !slices.ContainsFunc(stored, func(v Volume) bool {
		return !v.restores() || !copied(v) || v.RestoreDelay() != stored[0].RestoreDelay()
	})
	copies := slices.DeleteFunc(slices.Concat(current.Volumes, s.Volumes), func(v Volume) bool {
		_, mounted := s.Volume(v.Name)
		return !mounted || !copied(v)
	})
	for i, v := range s.Volumes {
		if v.restores() && !restorable {
			s.Volumes[i].IfLost, s.Volumes[i].RestoreAfter = "", 0
		}
		if copied(v) && v.Backup.Method() != copies[0].Backup.Method() {
			v.Backup.Quiesce = copies[0].Backup.Quiesce
		}
	}
}
