package compose

import (
	"maps"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"orch/agent/api/specfile"
	"orch/fsm/lazyregexp"
)

// These expressions match what should not be stored unencrypted in the Raft log and snapshots.
var (
	// secretNameRE matches anywhere in a name, and secretWordRE only whole words of it.
	secretNameRE = lazyregexp.New(`(?i)passw|passphrase|secret|token|credential|(api|private|access|encryption|signing|master|license|app)_?key`)
	secretWordRE = lazyregexp.New(`(?i)(^|[^a-z])((pg|db|root|admin|user)?(pass|pw|pwd)|keys?|salt|pepper|dsn|auth|jwt|private|cookie)([^a-z]|$)`)
	camelCaseRE  = lazyregexp.New(`([a-z])([A-Z])`)
	// embeddedPasswordRE captures the password of a URL, a connection string or an option.
	embeddedPasswordRE = lazyregexp.New(`://[^/\s:@]*:([^/\s@]+)@|[\w.-]:([^\s:@]+)@(?:tcp|unix)\(|` +
		`(?i:passw(?:or)?d|\bpwd|[_.-]pass|secret|token|(?:api|access|account|master)[_-]?key)=(?:"([^"]+)"|'([^']+)'|([^\s;&"']+))`)
)

// staysUnsealed is the note on values that a running service already has unencrypted. Sealing them
// would replace its containers, and its earlier revisions would still show them.
const staysUnsealed = "secrets and values from .env that a running service already has unencrypted stay that way; change a value to have it sealed"

// isSecretName reports whether a variable's name suggests that its value is a secret.
func isSecretName(name string) bool {
	if strings.HasSuffix(name, "_FILE") || name == "PWD" {
		return false
	}
	return secretNameRE.MatchString(name) || secretWordRE.MatchString(camelCaseRE.ReplaceAllString(name, "${1}_$2"))
}

func (cr *converter) convertEnvironment(s types.ServiceConfig, d specDraft) {
	running, _ := cr.runningSpec(s.Name)
	own := cr.envFileValues(s.Name)
	for _, name := range slices.Sorted(maps.Keys(s.Environment)) {
		at := []string{"services", s.Name, "environment", name}
		if s.Environment[name] == nil {
			cr.noteValuelessVariables(at)
			continue
		}

		value, key := *s.Environment[name], "env"
		_, wasSealed := running.SecretEnv[name]
		previous, wasClear := running.Env[name]
		secret := isSecretName(name) || cr.madeFrom(value, own) || cr.containsPassword(value)
		runsUnsealed := wasClear && previous == value

		mayStayUnsealed := cr.keepsEarlierDefaults(s.Name) || !isSecretName(name)
		switch {
		case secret && runsUnsealed && mayStayUnsealed:
			cr.addNoteOnce(staysUnsealed, at...)
		case secret || wasSealed:
			key = "secret_env"
		}
		d.setNew(cr.lines.lineOf(at...), value, key, name)
	}
}

// sealExtensionEnv moves the variables of a finished draft that x-orch took from .env to secret_env.
func (cr *converter) sealExtensionEnv(s types.ServiceConfig, d specDraft) {
	running, _ := cr.runningSpec(s.Name)
	declared, _ := extensionOf(s)["env"].(map[string]any)
	own := cr.envFileValues(s.Name)
	for _, name := range slices.Sorted(maps.Keys(declared)) {
		value, _ := declared[name].(string)
		at := []string{"services", s.Name, "x-orch", "env", name}
		_, wasSealed := running.SecretEnv[name]
		switch sealed := specfile.MappingValue(d.root, "secret_env"); {
		case !cr.madeFrom(value, own) && !(wasSealed && cr.fromEnvFile(value)):
		case sealed != nil && (sealed.Kind != yaml.MappingNode || specfile.MappingValue(sealed, name) != nil):
			// reported as an error
		case running.Env[name] == value:
			cr.addNoteOnce(staysUnsealed, at...)
		default:
			specfile.RemoveKey(specfile.MappingValue(d.root, "env"), name)
			d.setNew(cr.lines.lineOf(at...), value, "secret_env", name)
		}
	}
}

// containsPassword reports whether a value is secret, whatever the name of its variable.
func (cr *converter) containsPassword(value string) bool {
	return embeddedPasswordRE.MatchString(value) || len(findValues(value, cr.secretValues())) > 0
}

// maxValuelessNames limits the names in the note on variables without a value.
const maxValuelessNames = 5

// noteValuelessVariables adds one note for all variables of the file that have no value.
func (cr *converter) noteValuelessVariables(at []string) {
	const text = "variables without a value are left out, because they are not set in orchctl's environment or in .env: "
	if cr.noted[text] {
		return
	}
	cr.noted[text] = true
	unset := map[string]bool{}
	for _, s := range cr.project.Services {
		for name, value := range s.Environment {
			if value == nil {
				unset[name] = true
			}
		}
	}
	cr.addNote(text+joinLimited(slices.Sorted(maps.Keys(unset)), maxValuelessNames), at[:len(at)-1]...)
}
