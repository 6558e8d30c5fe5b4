package appspec

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"orch/fsm/lazyregexp"
)

// secretNamePattern allows the suffix that AdoptSecrets adds.
const secretNamePattern = `[A-Za-z_][A-Za-z0-9_.-]*(?:@[0-9]+)?`

var (
	secretNameRE      = lazyregexp.New(`^` + secretNamePattern + `$`)
	secretReferenceRE = lazyregexp.New(`\$\{secret:(` + secretNamePattern + `)\}`)
)

// MapSecrets returns s with each secret value replaced by the result of convert. key is the value's
// key in the spec, and name identifies it among all secrets of the spec.
func (s Spec) MapSecrets(convert func(key, name, value string) (string, error)) (Spec, error) {
	var err error
	s.SecretEnv = maps.Clone(s.SecretEnv)
	for _, name := range sortedKeys(s.SecretEnv) {
		if s.SecretEnv[name], err = convert("secret_env."+name, name, s.SecretEnv[name]); err != nil {
			return s, err
		}
	}

	s.EnvSet = maps.Clone(s.EnvSet)
	for _, name := range slices.Sorted(maps.Keys(s.EnvSet)) {
		v := s.EnvSet[name]
		if v.Value, err = convert("env_set."+name, "env_set="+name, v.Value); err != nil {
			return s, err
		}
		s.EnvSet[name] = v
	}

	s.SecretArgs = maps.Clone(s.SecretArgs)
	for _, name := range sortedKeys(s.SecretArgs) { // no variable has = in its name
		if s.SecretArgs[name], err = convert("secrets."+name, "secret="+sealedSecretName(name), s.SecretArgs[name]); err != nil {
			return s, err
		}
	}

	s.BasicAuth = maps.Clone(s.BasicAuth)
	for _, user := range sortedKeys(s.BasicAuth) {
		if s.BasicAuth[user], err = convert("basic_auth."+user, "basic_auth="+user, s.BasicAuth[user]); err != nil {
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
	return len(s.SecretEnv)+len(s.EnvSet)+len(s.SecretArgs)+len(s.BasicAuth) > 0 ||
		slices.ContainsFunc(s.Files, func(f File) bool { return f.Secret })
}

// maxInsertedSecrets limits the memory that a node needs for one command.
const maxInsertedSecrets = 1 << 20

// ExpandSecrets returns a command with each ${secret:NAME} replaced by that entry of SecretArgs, which
// must be unsealed. Values are not expanded again.
func (s Spec) ExpandSecrets(command []string) []string {
	if len(s.SecretArgs) == 0 {
		return command
	}
	command = slices.Clone(command)
	for i, arg := range command {
		command[i] = secretReferenceRE.ReplaceAllStringFunc(arg, func(reference string) string {
			if value, defined := s.SecretArgs[secretReferenceRE.FindStringSubmatch(reference)[1]]; defined {
				return value
			}
			return reference
		})
	}
	return command
}

// SecretsOf returns the entries of SecretArgs that a command refers to.
func (s Spec) SecretsOf(command []string) map[string]string {
	if len(s.SecretArgs) == 0 {
		return s.SecretArgs
	}
	used := map[string]string{}
	for _, arg := range command {
		for _, m := range secretReferenceRE.FindAllStringSubmatch(arg, -1) {
			if value, defined := s.SecretArgs[m[1]]; defined {
				used[m[1]] = value
			}
		}
	}
	return used
}

// maxListedNames limits the names of secrets that a fault lists, in bytes.
const maxListedNames = 200

func (s Spec) checkSecrets(check func(ok bool, key string, value any, want string)) {
	if len(s.SecretArgs) == 0 {
		return // below ComposeLevel, ${secret:NAME} was ordinary text, and it is valid in a shell
	}

	for _, name := range sortedKeys(s.SecretArgs) {
		check(secretNameRE.MatchString(name) && !strings.Contains(s.SecretArgs[name], "\x00"), "secrets."+name, "",
			"invalid secret: use a name of letters, digits, _ . and - that starts with a letter or _, and a value without NUL")
	}

	names := strings.Join(sortedKeys(s.SecretArgs), ", ")
	if len(names) > maxListedNames {
		names = strings.ToValidUTF8(names[:maxListedNames], "")
	}
	want := "a reference to one of the secrets " + names
	checkReferences := func(key string, command []string) {
		inserted := 0
		for i, arg := range command {
			for _, m := range secretReferenceRE.FindAllStringSubmatch(arg, -1) {
				value, defined := s.SecretArgs[m[1]]
				if inserted += len(value); inserted > maxInsertedSecrets {
					check(false, fmt.Sprintf("%s[%d]", key, i), m[0],
						"references that insert at most 1 MiB into a command")
					return
				}
				check(defined, fmt.Sprintf("%s[%d]", key, i), m[0], want)
			}
		}
	}

	checkReferences("command", s.Command)
	checkReferences("entrypoint", s.Entrypoint)
	checkReferences("before", s.Before)
	checkReferences("task_entrypoint", s.TaskEntrypoint)
	checkReferences("health.command", s.Health.Command)
	checkReferences("ready.command", s.Ready.command())
	checkReferences("rollout.check.command", s.Rollout.Check.command())
	for _, name := range slices.Sorted(maps.Keys(s.Jobs)) {
		checkReferences("jobs."+name+".command", s.Jobs[name].Command)
	}
	for i, v := range s.Volumes {
		if v.Backup != nil {
			checkReferences(fmt.Sprintf("volumes[%d].backup.dump", i), v.Backup.Dump)
			checkReferences(fmt.Sprintf("volumes[%d].backup.verify", i), v.Backup.Verify)
		}
	}
}
