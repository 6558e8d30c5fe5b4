package fsm

import (
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"

	"orch/fsm/appspec"
)

func TestSecretArguments(t *testing.T) {
	s := appspec.Spec{Name: "a", Image: "a", Command: []string{"-p${secret:one}", "${secret:two}"},
		SecretArgs: map[string]string{"one": `a"bcd`, "two": "${secret:one}"}, SecretEnv: map[string]string{"one": "x"}}.WithDefaults()
	if got, want := s.ExpandSecrets(s.Command), []string{`-pa"bcd`, "${secret:one}"}; !slices.Equal(got, want) || s.Validate() != nil {
		t.Errorf("command = %q, Validate = %v, want %q", got, s.Validate(), want)
	}
	if got, want := redactSpecSecrets(s, `exec "-pa\"bcd": a"bcd`), `exec "-p(secret)": (secret)`; got != want {
		t.Errorf("redacted text = %s, want %s", got, want)
	}
	named, _ := s.MapSecrets(func(_, name, _ string) (string, error) { return name, nil })
	if named.SecretArgs["one"] == named.SecretEnv["one"] || s.SecretArgs["one"] != `a"bcd` {
		t.Errorf("MapSecrets gave %q and left %q, want a name of its own and no change", named.SecretArgs, s.SecretArgs)
	}
	s.Before = []string{"${secret:three}"}
	if err := s.Validate(); err == nil || !strings.Contains(err.Error(), "before[0]: expected a reference to one of the secrets one, two") {
		t.Errorf("with an undefined secret: Validate = %v", err)
	}
	s.SecretArgs["three"], s.Before = strings.Repeat("x", 1024), []string{strings.Repeat("${secret:three}", 1025)}
	if err := s.Validate(); err == nil || !strings.Contains(err.Error(), "1 MiB into a command, got ${secret:three}") {
		t.Errorf("with a secret that is repeated too often: Validate = %v", err)
	}
	if s.SecretArgs = nil; s.Validate() != nil || !slices.Equal(s.ExpandSecrets(s.Before), s.Before) {
		t.Errorf("without secrets: Validate = %v, before = %q, want ordinary text", s.Validate(), s.ExpandSecrets(s.Before))
	}
}

func TestVariableNamesOfDockerNeedComposeLevel(t *testing.T) {
	for name, valid := range map[string]bool{"Logging:Level": true, "2FA": true, "a[0]": true, "": false, "a=b": false, "a\n": false} {
		s := appspec.Spec{Name: "a", Image: "a", Env: map[string]string{name: "x"}}.WithDefaults()
		if level, _ := RequiredLevel(PutService{Spec: s}); (s.Validate() == nil) != valid || valid && level != appspec.ComposeLevel {
			t.Errorf("%q: Validate = %v at level %d, want valid = %v", name, s.Validate(), level, valid)
		}
	}
}

func TestChangedSecretAffectsOnlyTheCommandThatUsesIt(t *testing.T) {
	spec := func(changed string) appspec.Spec {
		s := appspec.Spec{Name: "acts", Image: "acts:2", Command: []string{"${secret:command}"}, Before: []string{"${secret:before}"},
			Jobs:       map[string]appspec.Job{"backup": {Schedule: "@daily", Command: []string{"${secret:job}"}}},
			SecretArgs: map[string]string{"command": "old", "before": "old", "job": "old"}}.WithDefaults()
		s.SecretArgs[changed] = "new"
		return s
	}
	s := twoNodeCluster(t)
	s = mustApply(t, s, SetLevel{Level: appspec.ComposeLevel, Seen: s.Applied})
	s = mustApply(t, s, PutService{Spec: spec("unused")})
	first := actsService(t, s).Newest()
	for name, want := range map[string][2]bool{"command": {true, true}, "before": {false, true}, "job": {false, false}} {
		next := actsService(t, mustApply(t, s, PutService{Spec: spec(name)})).Newest()
		if got := [2]bool{next.Build != first.Build, next.TaskID() != first.TaskID()}; got != want || next.Spec.SecretArgs[name] != "new" {
			t.Errorf("secret %s: new containers and new before command = %v, want %v", name, got, want)
		}
	}
}

func TestPlainText(t *testing.T) {
	for text, want := range map[string]string{
		"\x1b[2J\x1b[Hall fine\x1b]0;title\a":          "all fine",
		"\x1b[1;38;5;196mred\x1b[0m\x1b[?25l":          "red",
		"\x1b]8;;http://a\x1b\\link\x1b]8;;\x1b\\":     "link",
		"\u009b2Ja\u009d0;title\u009cb\x1bPq#0\x1b\\c": "abc",
		"\x1bca\x1b(0b\x1b7":                           "ab",
		"a\b\x00\x7f\x9b\xff\u202eb\u2066":             "ab",
		"50%\r100%\r\n\tdone":                          "50% 100%\n\tdone",
		"cut \x1b]0;tit\nnext \x1b[3":                  "cut \nnext ",
		"größe 世界 … [31m 👩\u200d💻":                     "größe 世界 … [31m 👩\u200d💻",
	} {
		if got := PlainText(text); got != want {
			t.Errorf("PlainText(%q) = %q, want %q", text, got, want)
		}
	}
}

func TestSecretsAreRedactedInEveryForm(t *testing.T) {
	const key = "-----BEGIN KEY-----\nMIIEvQIBADANBg\nkqhkiG9w0BAQEF\n-----END KEY-----\n"
	filler := strings.Repeat(".", MaxReason)
	for _, c := range []struct{ secret, text, want string }{
		{"postgres://shop:hunter2@db/shop", "cannot connect to postgres://shop:hunter2@db/shop", "cannot connect to (secret)"},
		{"postgres://shop:hunter2@db/shop", "shop: db refused hunter2", "shop: db refused (secret)"},
		{"redis://:p%40ss+w%2Frd@cache", "p@ss+w/rd p%40ss+w%2Frd", "(secret) (secret)"},
		{"amqp://u:p@ss-1@mq/a", "p@ss-1", "(secret)"},
		{"amqp://u:pa/ss-1@mq/a", "pa/ss-1", "(secret)"},
		{"https://ghp_0123456789abcdef@git.test/a", "bad token ghp_0123456789abcdef", "bad token (secret)"},
		{"Bearer Zq2.bearer-tok", "invalid token Zq2.bearer-tok", "invalid token (secret)"},
		{"root:hunter2@tcp(db:3306)/shop", "root, hunter2", "root, (secret)"},
		{"host=db password=hunter2 user=shop", "shop/hunter2", "shop/(secret)"},
		{`host=db password = 'it\'s me'`, "got it's me", "got (secret)"},
		{"Server=db;Password=two words", "got two words", "got (secret)"},
		{"jdbc:mysql://db/a?password=a%26b+c&ssl=1", "a&b c", "(secret)"},
		{`{"user": "shop", "password": "hunter2"}`, "shop hunter2", "shop (secret)"},
		{"http://${ORCH_PROXY}/hook/T0123", "POST http://10.0.0.1:80/hook/T0123", "POST (secret)10.0.0.1:80(secret)"},
		{`a"b <c>`, `"a\"b <c>" "a\"b \u003cc\u003e" a%22b+%3Cc%3E`, `"(secret)" "(secret)" (secret)`},
		{"two  spaces\n", "two spaces!", "(secret)!"},
		{key, "kqhkiG9w0BAQEF\r\n-----END KEY-----\r\ninvalid", "(secret)\n(secret)\ninvalid"},
		{key, strings.Join(strings.Fields(key), " "), "(secret)"},
		{"hunter2", "\x1b[31mhun\x1b[0mter\x002", "(secret)"},
		{"hunter2", "\x1b[hunter2", "(secret)"},
		{"correct-horse", "ect-horse" + filler, "(secret)" + filler},
		{"secret", "secret -psecret secrets", "(secret) -p(secret) secrets"},
		{"data", "database metadata /data/1", "database metadata /(secret)/1"},
		{"no", "no such file", "no such file"},
		{"1", "exit 1", "exit 1"},
		{"True", "True", "True"},
	} {
		for kind, s := range map[string]appspec.Spec{
			"secret_env": {SecretEnv: map[string]string{"A": c.secret}},
			"secrets":    {SecretArgs: map[string]string{"a": c.secret}},
			"files":      {Files: []appspec.File{{Content: c.secret, Secret: true}}},
		} {
			if got := redactSpecSecrets(s, c.text); got != c.want && (kind == "secret_env" || !strings.Contains(c.secret, "ORCH_PROXY")) {
				t.Errorf("%s %q: %q became %q, want %q", kind, c.secret, c.text, got, c.want)
			}
		}
	}
}

func TestPlainSettingsAreNotRedacted(t *testing.T) {
	for variable, hidden := range map[string]struct{ set, declared bool }{
		"PORT=3000": {}, "APP_ENV=production": {}, "LOG_LEVEL=DEBUG": {},
		"ADMIN_PINS=1234": {true, true}, "RECOVERY_CODES=1234": {true, true}, "pinNumber=1234": {true, true},
		"CVC=1234": {true, true}, "MFA=123456": {true, true}, "githubPat=banana": {true, true},
		"PATIENT_NAME=Smith": {declared: true}, "SHIPPING=express": {declared: true}, "DB_NAME=shop": {},
		"THEME=Dark": {declared: true}, "RATE=0.25": {declared: true},
		"DB_PASSWORD=postgres": {true, true}, "ADMIN_PIN=1234": {true, true}, "dbPw=letmein": {true, true},
		"KEY_NAME=banana": {true, true}, "MODE=hunter2": {true, true}, "MODE=xKqPzWvb": {true, true},
		"NAME=correcthorsebattery": {true, true}, "CARD=4111111111111111": {true, true},
	} {
		name, value, _ := strings.Cut(variable, "=")
		set := redactSpecSecrets(appspec.Spec{EnvSet: map[string]appspec.SetVariable{name: {Value: value}}}, value)
		declared := redactSpecSecrets(appspec.Spec{SecretEnv: map[string]string{name: value}}, value)
		if (set != value) != hidden.set || (declared != value) != hidden.declared {
			t.Errorf("%s became %q by env set and %q by secret_env, want hidden = %+v", variable, set, declared, hidden)
		}
	}
}

func TestValuesOfSecretEnvFilesAreRedacted(t *testing.T) {
	s := appspec.Spec{Env: map[string]string{"A": "public"}, Files: []appspec.File{
		{Content: "public"},
		{Content: "DEBUG=no\nexport STRIPE='sk live'\r\nSALT=pepper-1 # old\nDB=mysql://u:hunter2@db\n", Secret: true},
	}}
	if got, want := redactSpecSecrets(s, "no public sk live, pepper-1, hunter2"), "no public (secret), (secret), (secret)"; got != want {
		t.Errorf("redacted text = %q, want %q", got, want)
	}
}

func TestSecretsOfAllRevisionsAreRedactedTogether(t *testing.T) {
	var sv Service
	for _, value := range []string{"hunter2", "hunter2-rotated", "rotated-again"} {
		sv.Revisions = append(sv.Revisions,
			Revision{Spec: appspec.Spec{SecretEnv: map[string]string{"A": "sealed:" + value}}})
	}
	got := sv.RedactSecrets("hunter2, hunter2-rotated-again", func(s appspec.Spec) (appspec.Spec, error) {
		return s.MapSecrets(func(_, _, v string) (string, error) { return strings.TrimPrefix(v, "sealed:"), nil })
	})
	if want := "(secret), (secret)"; got != want {
		t.Errorf("redacted text = %q, want %q", got, want)
	}
}

func FuzzRedactSecrets(f *testing.F) {
	f.Add("a://b:c%20d@e", "\x1b[", "\x1b]0;\xc2", uint8(3))
	f.Add("password='a\\'\n\xff", "\xe2\x80", "\x00\xae", uint8(0))
	f.Fuzz(func(t *testing.T, other, before, after string, split uint8) {
		const secret = "Zq81-hunter2"
		i := int(split) % len(secret)
		s := appspec.Spec{SecretEnv: map[string]string{"A": secret, "B": other}}
		got := redactSpecSecrets(s, before+secret[:i]+"\x1b[0m"+secret[i:]+after)
		isControl := func(r rune) bool {
			return unicode.IsControl(r) && r != '\n' && r != '\t' || unicode.Is(unicode.Bidi_Control, r)
		}
		if strings.Contains(got, secret) || !utf8.ValidString(got) || strings.ContainsFunc(got, isControl) || PlainText(got) != got {
			t.Errorf("redacted text = %q, want plain text without the secret", got)
		}
	})
}

// redactSpecSecrets is Service.RedactSecrets for a single spec, which must be unsealed.
func redactSpecSecrets(s appspec.Spec, text string) string {
	forms := secretForms{}
	forms.addSpec(s)
	return forms.redact(text)
}
