package fsm

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// minRedactedLength is the length of the shortest value that is hidden. Shorter ones occur in any
// text, and hiding them would show what they are.
const minRedactedLength = 4

// settingValues are not hidden either. Compose files get them sealed by taking them from .env.
var settingValues = []string{"true", "false", "none", "null"}

const quotedValuePattern = `"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'`

var (
	// secretPartREs capture the parts of a secret that a program may print on their own.
	secretPartREs = []*lazyregexp.Regexp{
		lazyregexp.New(`://[^/\s:]*:([^/\s]+)@`),                             // the password of a URL
		lazyregexp.New(`://[^/\s:]*:([^@\s]+)@`),                             // the same, with an unescaped slash
		lazyregexp.New(`://([^/\s:@]{16,}):?@`),                              // a token in place of the user
		lazyregexp.New(`(?i)\b(?:bearer|basic|token|bot) +([\w.~+/=-]{8,})`), // the value of Authorization
		lazyregexp.New(`^[\w.-]+:([^/].*)@`),                                 // user:password@tcp(host)
		lazyregexp.New(`(?i)(?:password|pwd)\s*=\s*\{?([^;]*?)\}?;`),         // ADO.NET and ODBC allow spaces
		lazyregexp.New(`(?i)(?:pass(?:word|wd|phrase)?|pwd|secret|token|key|auth|sig(?:nature)?)["']?\s*[=:]\s*` +
			`(?:` + quotedValuePattern + `|([^\s;&"']+))`),
	}
	// variableRE captures the value in a line of an env file.
	variableRE      = lazyregexp.New(`^(?:export\s+)?[\w.-]+\s*=\s*(?:` + quotedValuePattern + `|(.*?)(?:\s+#|$))`)
	percentEscapeRE = lazyregexp.New(`%[[:xdigit:]]{2}`)
	// shortWordRE matches the values that are likely to be part of other words.
	shortWordRE = lazyregexp.New(`^[a-z]{1,7}$`)

	// plainValueRE matches a number or a word. Longer ones, and those in mixed case, may be generated secrets.
	plainValueRE = lazyregexp.New(`^(?:-?\d{1,10}(?:\.\d{1,4})?|[A-Za-z][a-z]{0,11}|[A-Z]{1,12})$`)
	// sensitiveNameRE matches too many names rather than too few.
	sensitiveNameRE = lazyregexp.New(`(?i)pass|pw|secret|token|key|cred|auth|salt|pepper|seed|priv|sign|crypt|` +
		`hash|hmac|jwt|cookie|licen[cs]e|phrase|bearer|otp|psk|` +
		`pin(?:[^g]|$)|code|session|login|access|cv[vc]|[m2]fa|sig|recovery|(?:^|[^a-z])(?:sk|pat)s?(?:[^a-z]|$)`)
	camelCaseRE = lazyregexp.New(`([a-z])([A-Z])`)
	// settingNameRE matches whole names, because an ending such as that of PATIENT_NAME says too little.
	settingNameRE = lazyregexp.New(`(?i)^(?:(?:\w+_|pg)?(?:port|host|env|timeout|workers|threads)|environment|` +
		`log_(?:level|format)|(?:db_|database_|postgres_|mysql_|pg)(?:name|db|database|driver|connection)|p?[ug]id)$`)
)

// isPlainSetting reports whether a variable is one such as PORT=3000, without which an error is unreadable.
func isPlainSetting(name, value string) bool {
	words := camelCaseRE.ReplaceAllString(name, "${1}_$2")
	return plainValueRE.MatchString(value) && !sensitiveNameRE.MatchString(name+" "+words)
}

// RedactSecrets returns a container's output, or an error that may repeat its command, as PlainText
// with "(secret)" in place of the secrets of all revisions. Call it before shortening the text.
func (sv Service) RedactSecrets(text string, unseal func(appspec.Spec) (appspec.Spec, error)) string {
	forms := secretForms{}
	if text != "" {
		forms.addService(sv, unseal)
	}
	return forms.redact(text)
}

// secretForms is the set of strings that give a secret away.
type secretForms map[string]bool

func (forms secretForms) addService(sv Service, unseal func(appspec.Spec) (appspec.Spec, error)) {
	var last appspec.Spec
	for _, r := range sv.Revisions {
		secrets := appspec.Spec{SecretArgs: r.Spec.SecretArgs, SecretEnv: r.Spec.SecretEnv, EnvSet: r.Spec.EnvSet,
			Files: r.Spec.Files}
		if !r.Spec.HasSecrets() || reflect.DeepEqual(secrets, last) { // most revisions keep them
			continue
		}
		last = secrets
		if s, err := unseal(r.Spec); err == nil { // otherwise no container got its secrets
			forms.addSpec(s)
		}
	}
}

func (forms secretForms) addSpec(s appspec.Spec) {
	for _, value := range s.SecretArgs {
		forms.addValue(value)
	}

	var values []string
	for name, value := range s.SecretEnv {
		// A user may have declared this one secret, so its name must also be that of a usual setting.
		if !isPlainSetting(name, value) || !settingNameRE.MatchString(name) {
			values = append(values, value)
		}
	}

	for name, v := range s.EnvSet {
		if !isPlainSetting(name, v.Value) {
			values = append(values, v.Value)
		}
	}

	for _, value := range values {
		forms.addValue(value)
		if strings.Contains(value, "${ORCH_PROXY}") { // the container has an address there
			forms.addValue(strings.ReplaceAll(value, "${ORCH_PROXY}", "\n"))
		}
	}

	for _, f := range s.Files {
		if content, err := f.Bytes(); f.Secret && err == nil {
			forms.addValue(string(content))
			for line := range strings.Lines(string(content)) {
				forms.addParts(variableRE, strings.TrimSpace(line))
			}
		}
	}
}

// addValue adds a value, each of its lines, and the passwords in them.
func (forms secretForms) addValue(value string) {
	forms.addEncodings(value)
	for line := range strings.Lines(value) {
		forms.addEncodings(line)
		for _, re := range secretPartREs {
			forms.addParts(re, strings.TrimSpace(line)+";")
		}
	}
}

func (forms secretForms) addParts(re *lazyregexp.Regexp, line string) {
	for _, groups := range re.FindAllStringSubmatch(line, -1) {
		part := strings.Join(groups[1:], "") // only one group matches
		withoutBackslashes := strings.NewReplacer(`\\`, `\`, `\`, "").Replace(part)
		decodings := []string{part, withoutBackslashes, percentDecode(part), percentDecode(strings.ReplaceAll(part, "+", " "))}
		for _, decoded := range slices.Compact(decodings) {
			forms.addEncodings(decoded)
		}
	}
}

// percentDecode accepts a stray %, as many database drivers do.
func percentDecode(text string) string {
	return percentEscapeRE.ReplaceAllStringFunc(text, func(escape string) string {
		b, _ := hex.DecodeString(escape[1:]) // the pattern has only hex digits
		return string(b)
	})
}

// percentEncode escapes all but the unreserved characters of RFC 3986 and those in keep.
func percentEncode(text, keep string) string {
	var out []byte
	for _, b := range []byte(text) {
		isLetter := 'a' <= b|0x20 && b|0x20 <= 'z'
		if isLetter || strings.IndexByte("0123456789-._~", b) >= 0 || strings.IndexByte(keep, b) >= 0 {
			out = append(out, b)
		} else {
			out = fmt.Appendf(out, "%%%02X", b)
		}
	}
	return string(out)
}

// addEncodings adds a value as shells, loggers and URLs write it.
func (forms secretForms) addEncodings(value string) {
	value = strings.TrimSpace(value)
	if len(value) < minRedactedLength || slices.Contains(settingValues, strings.ToLower(value)) {
		return
	}
	inGo := strconv.Quote(value)
	inJSON, _ := json.Marshal(value) // cannot fail for a string
	for _, form := range []string{
		value, strings.Join(strings.Fields(value), " "), inGo[1 : len(inGo)-1], string(inJSON[1 : len(inJSON)-1]),
		percentEncode(value, ""), strings.ReplaceAll(percentEncode(value, " "), " ", "+"),
		percentEncode(value, "/"), percentEncode(value, "!*'()"), percentEncode(value, "$&+,;="), // Python, JavaScript, Go
	} {
		forms[form] = true
	}
}

// redact searches text with and without its escape sequences, because one may split a secret, and
// an incomplete one may swallow the start of a secret.
func (forms secretForms) redact(text string) string {
	hidden := make([]bool, len(text))
	forms.mark(text, hidden)

	var visible []byte
	from := 0
	for _, control := range append(terminalControlRE.FindAllStringIndex(text, -1), []int{len(text), len(text)}) {
		copy(hidden[len(visible):], hidden[from:control[0]])
		visible, from = append(visible, text[from:control[0]]...), control[1]
	}
	forms.mark(string(visible), hidden)

	var out strings.Builder
	for i, b := range visible {
		if !hidden[i] {
			out.WriteByte(b)
		} else if i == 0 || !hidden[i-1] {
			out.WriteString("(secret)")
		}
	}

	return PlainText(out.String())
}

// mark sets hidden for each byte of text that belongs to a secret.
func (forms secretForms) mark(text string, hidden []bool) {
	hide := func(start, end int) {
		for i := start; i < end; i++ {
			hidden[i] = true
		}
	}

	for form := range forms {
		for end := 0; strings.Contains(text[end:], form); {
			start := end + strings.Index(text[end:], form)
			if end = start + len(form); !shortWordRE.MatchString(form) || !insideWord(text, start, end) {
				hide(start, end)
			}
		}

		// A long text may be the tail of an output, and so begin in the middle of a secret.
		for n := len(form) - 1; n >= minRedactedLength && len(text) > MaxReason; n-- {
			if strings.HasPrefix(text, form[len(form)-n:]) {
				hide(0, n)
				break
			}
		}
	}
}

// insideWord reports whether text[start:end] is part of a longer word. The letter of an option such
// as -p, or of an escape such as \n, does not count.
func insideWord(text string, start, end int) bool {
	isLetter := func(i int) bool { return i >= 0 && i < len(text) && text[i] <= 'z' && unicode.IsLetter(rune(text[i])) }
	if isLetter(end) {
		return true
	}
	followsOptionOrEscape := start >= 2 && (text[start-2] == '-' || text[start-2] == '\\')
	return isLetter(start-1) && !followsOptionOrEscape
}
