package appspec

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"orch/fsm/lazyregexp"
)

// plainEnvNameRE matches the variable names that were valid below ComposeLevel.
var plainEnvNameRE = lazyregexp.New(`^[A-Za-z_][A-Za-z0-9_.-]*$`)

// validEnvName accepts what Docker does, such as Logging:Level or 2FA, except control characters.
func validEnvName(name string) bool {
	return name != "" && !strings.ContainsFunc(name, func(r rune) bool { return r == '=' || unicode.IsControl(r) })
}

// unusualEnvName returns the first variable name that needs ComposeLevel, or "".
func (s Spec) unusualEnvName() string {
	for _, name := range slices.Concat(sortedKeys(s.Env), sortedKeys(s.SecretEnv)) {
		if !plainEnvNameRE.MatchString(name) {
			return name
		}
	}
	return ""
}

func (s Spec) checkEnv(check func(ok bool, key string, value any, want string)) {
	const want = "a name without = or control characters, and a value without NUL"
	for _, name := range sortedKeys(s.Env) {
		check(validEnvName(name) && !strings.Contains(s.Env[name], "\x00"), "env."+name, strconv.Quote(name), want)
	}
	for _, name := range slices.Sorted(maps.Keys(s.EnvSet)) {
		check(validEnvName(name) && !strings.Contains(s.EnvSet[name].Value, "\x00"), "variable "+strconv.Quote(name), "",
			"invalid variable: use "+want)
		check(s.EnvSet[name].Attachment.Validate() == nil, "variable "+strconv.Quote(name), "",
			"invalid attachment: attach its database again")
	}
	for _, name := range sortedKeys(s.SecretEnv) {
		_, duplicate := s.Env[name]
		check(validEnvName(name) && !strings.Contains(s.SecretEnv[name], "\x00"), "secret_env."+name, "", "invalid variable: use "+want)
		check(!duplicate, "secret_env."+name, "", "also set in env: remove one of them")
	}
}

// SetVariable is an environment variable that 'orchctl env set' has given a service.
type SetVariable struct {
	Value string `json:"value"` // always stored sealed
	By    string `json:"by,omitempty"`
	At    int64  `json:"at,omitempty"` // timestamp, ms
	// Attachment is set if the value is the URL of an attached database. It is no part of the containers.
	Attachment Attachment `json:"attachment,omitzero" level:"19"`
}

// Environment returns all variables of a spec's containers. Those that a command has set win over the file's.
func (s Spec) Environment() map[string]string {
	env := map[string]string{}
	maps.Copy(env, s.Env)
	maps.Copy(env, s.SecretEnv)
	for name, v := range s.EnvSet {
		env[name] = v.Value
	}
	return env
}

// envSetValues returns EnvSet with nothing but the values.
func (s Spec) envSetValues() map[string]SetVariable {
	values := maps.Clone(s.EnvSet)
	for name, v := range values {
		values[name] = SetVariable{Value: v.Value}
	}
	return values
}

// RestoreTimePlaceholder stands for an RFC 3339 time in Attachment.RestoreHint.
const RestoreTimePlaceholder = "{time}"

var (
	attachmentNameRE = lazyregexp.New(`^[\w.-]{1,63}$`)
	// Nodes of level 19 print a hint, so it has nothing that a shell or a terminal would act on.
	restoreHintRE = lazyregexp.New(`^orchctl[ ][\w .:=-]{0,128}\{time\}[\w .:=-]{0,32}$`)
)

// Attachment says that a variable is the URL of a database whose data are in none of the project's volumes.
// The cluster only stores and shows it.
type Attachment struct {
	Database string `json:"database"`
	Driver   string `json:"driver,omitempty"`
	// RestoreHint is the client's text, which only nodes of level 19 advise. Use fsm.DatabaseRestoreCommand.
	RestoreHint string `json:"restore_hint"`
	// ScopedBy is the user who attached it, if that was a scoped one, who may have no access to the database.
	ScopedBy string `json:"scoped_by,omitempty" level:"20"`
}

// Validate accepts the zero value, which is no attachment.
func (a Attachment) Validate() error {
	const wantName = "expected 1 to 63 letters, digits, _, . or -"
	switch {
	case a == Attachment{}:
	case !attachmentNameRE.MatchString(a.Database):
		return fmt.Errorf("attachment.database %.80q: %s", a.Database, wantName)
	case a.Driver != "" && !attachmentNameRE.MatchString(a.Driver):
		return fmt.Errorf("attachment.driver %.80q: %s", a.Driver, wantName)
	case !restoreHintRE.MatchString(a.RestoreHint):
		return fmt.Errorf("attachment.restore_hint %.80q: expected a short orchctl command with %s, "+
			"and no other special characters", a.RestoreHint, RestoreTimePlaceholder)
	}
	return nil
}

// EnvSetAfterFailure returns the variables of an earlier spec, for a rollback after a failure. One that has
// the same attachment in both keeps its value, because the database no longer accepts the earlier password.
func (s Spec) EnvSetAfterFailure(earlier Spec) map[string]SetVariable {
	variables := maps.Clone(earlier.EnvSet)
	for name, v := range s.EnvSet {
		was := variables[name].Attachment
		was.ScopedBy = v.Attachment.ScopedBy // another user may have changed the password
		if v.Attachment.Database != "" && v.Attachment == was {
			variables[name] = v
		}
	}
	return variables
}
