package fsm

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// plainEnvNameRE matches the variable names that were valid below ComposeLevel.
var plainEnvNameRE = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_.-]*$`)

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
