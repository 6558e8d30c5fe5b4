package compose

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v3"

	"orch/agent/api/specfile"
	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// passwordOptionPattern matches an option whose next word is a secret.
const passwordOptionPattern = `--?(?:[\w.-]*(?:password|passwd|passphrase|secret|token|(?:api|master|access)[_-]?key)|(?:[\w.-]*[_.-])?pass|requirepass|masterauth)`

// shellWordPattern captures one word of a shell command, without its quotes.
const shellWordPattern = `(?:"([^"]+)"|'([^']+)'|([^\s"';&|-][^\s"';&|]*))`

var (
	// passwordOptionREs capture the passwords in a command whose arguments are joined by spaces. A
	// short option such as -p is a password only for certain programs.
	passwordOptionREs = []*lazyregexp.Regexp{
		embeddedPasswordRE,
		lazyregexp.New(`(?i)(?:^|\s)` + passwordOptionPattern + `\s+` + shellWordPattern),
		lazyregexp.New(`\b(?:mysql|mariadb)[\w-]*\s(?:[^;&|]*?\s)?-p` + shellWordPattern),
		lazyregexp.New(`\b(?:redis|valkey|keydb)-cli\s(?:[^;&|]*?\s)?-a\s+` + shellWordPattern),
		lazyregexp.New(`\bmongo(?:sh|dump|restore)?\s(?:[^;&|]*?\s)?-p\s+` + shellWordPattern),
		lazyregexp.New(`\b(?:sqlcmd|mosquitto_[ps]ub)\s(?:[^;&|]*?\s)?-P\s*` + shellWordPattern),
		lazyregexp.New(`\bcurl\s(?:[^;&|]*?\s)?(?:-u|--user)\s+["']?[^\s:]+:([^\s"']+)`),
	}
	// These match a whole argument, whose value may contain spaces and quotes.
	passwordArgumentRE   = lazyregexp.New(`(?i)^` + passwordOptionPattern + `$`)
	passwordAssignmentRE = lazyregexp.New(`(?is)^` + passwordOptionPattern + `=(.+)$`)
	// shellVariableRE matches a value that the container's shell fills in, so the file does not
	// have the secret.
	shellVariableRE   = lazyregexp.New(`^\$(\w+$|\{\w+\}$|\()`)
	secretReferenceRE = lazyregexp.New(`\$\{secret:([^${}]*)\}`)
	// settingRE matches the values of variables such as AUTH_ENABLED and TOKEN_TTL.
	settingRE = lazyregexp.New(`(?i)^(.{0,3}|true|false|none|\d{1,5})$`)
)

const generatedSecretPrefix = "argument-"

// span is the range of bytes that a secret occupies in a text.
type span struct{ start, end int }

// secretValues returns the values of the secret variables and secrets of all services.
func (cr *converter) secretValues() []string {
	if cr.secrets != nil {
		return cr.secrets
	}

	found := map[string]bool{}
	for _, s := range cr.project.Services {
		for name, value := range s.Environment {
			if value == nil {
				continue
			}
			if isSecretName(name) {
				found[*value] = true
			}
			for _, password := range capturedValues(embeddedPasswordRE, *value) {
				found[password] = true
			}
		}
	}

	for _, secret := range cr.project.Secrets {
		found[secret.Content] = true
	}

	for name, s := range cr.project.Services { // sealing these would hide nothing
		delete(found, name)
		delete(found, imageBaseName(s.Image))
	}

	cr.secrets = slices.DeleteFunc(slices.AppendSeq([]string{}, maps.Keys(found)), settingRE.MatchString)
	return cr.secrets
}

// capturedValues returns the groups of all matches.
func capturedValues(re *lazyregexp.Regexp, text string) (values []string) {
	for _, m := range re.FindAllStringSubmatch(text, -1) {
		if value := cmp.Or(m[1:]...); !shellVariableRE.MatchString(value) {
			values = append(values, value)
		}
	}
	return values
}

// minEmbeddedLength is the length from which a value is also recognized inside a longer word.
const minEmbeddedLength = 8

// findValues returns the places where text has one of the values.
func findValues(text string, values []string) (spans []span) {
	inWord := func(i int) bool {
		return i >= 0 && i < len(text) && (unicode.IsLetter(rune(text[i])) || unicode.IsDigit(rune(text[i])))
	}

	for _, value := range values {
		for from := 0; value != ""; {
			i := strings.Index(text[from:], value)
			if i < 0 {
				break
			}

			start, end := from+i, from+i+len(value)
			afterShortOption := start >= 2 && text[start-2] == '-'
			isWholeWord := (!inWord(start-1) || afterShortOption) && !inWord(end)
			if len(value) >= minEmbeddedLength || isWholeWord {
				spans = append(spans, span{start, end})
			}
			from = end
		}
	}

	return spans
}

// findSecrets returns the secrets in each argument of a command, given the envFileValues of its service.
func (cr *converter) findSecrets(command, envFileValues []string) [][]span {
	values := slices.Clone(cr.secretValues())
	for _, re := range passwordOptionREs {
		values = append(values, capturedValues(re, strings.Join(command, " "))...)
	}

	spans := make([][]span, len(command))
	for i, arg := range command {
		spans[i] = findValues(arg, values)
		if i > 0 && passwordArgumentRE.MatchString(command[i-1]) && arg != "" && arg[0] != '-' {
			spans[i] = append(spans[i], span{0, len(arg)})
		}
		if m := passwordAssignmentRE.FindStringSubmatchIndex(arg); m != nil && !shellVariableRE.MatchString(arg[m[2]:]) {
			spans[i] = append(spans[i], span{m[2], m[3]})
		}
		if cr.madeFrom(arg, envFileValues) {
			spans[i] = append(spans[i], findEnvFileValues(arg, envFileValues)...)
		}
	}

	return spans
}

// findEnvFileValues returns the parts of an argument that came from .env, or all of it if they
// cannot be told from the rest.
func findEnvFileValues(arg string, values []string) (spans []span) {
	whole := []span{{0, len(arg)}}
	for _, value := range values {
		found := findValues(arg, []string{value})
		if len(found) < strings.Count(arg, value) && !settingRE.MatchString(value) {
			return whole
		}
		spans = append(spans, found...)
	}
	if len(spans) == 0 {
		return whole
	}
	return spans
}

// draftCommand locates a command in a draft.
type draftCommand struct {
	path    []string
	key     string   // in the Compose file
	running []string // the same command of the running service
}

func (d specDraft) commands(running appspec.Spec) []draftCommand {
	commands := []draftCommand{
		{[]string{"entrypoint"}, "entrypoint", running.Entrypoint},
		{[]string{"command"}, "command", running.Command},
		{[]string{"health", "command"}, "healthcheck", running.Health.Command},
		{[]string{"before"}, "x-orch", running.Before},
		{[]string{"task_entrypoint"}, "x-orch", running.TaskEntrypoint},
	}

	jobs := specfile.MappingValue(d.root, "jobs")
	for i := 0; jobs != nil && jobs.Kind == yaml.MappingNode && i < len(jobs.Content); i += 2 {
		name := jobs.Content[i].Value
		commands = append(commands, draftCommand{[]string{"jobs", name, "command"}, "x-orch", running.Jobs[name].Command})
	}
	commands = append(commands, draftCommand{[]string{"ready", "command"}, "x-orch", nil},
		draftCommand{[]string{"rollout", "check", "command"}, "x-orch", nil})

	volumes := specfile.MappingValue(d.root, "volumes")
	for i := 0; volumes != nil && volumes.Kind == yaml.SequenceNode && i < len(volumes.Content); i++ {
		for _, key := range []string{"dump", "verify"} {
			commands = append(commands, draftCommand{[]string{"volumes", strconv.Itoa(i), "backup", key}, "volumes", nil})
		}
	}

	return commands
}

// sealArguments moves the secrets in the commands of a finished draft to its secrets, and leaves
// references in their place.
func (cr *converter) sealArguments(s types.ServiceConfig, d specDraft) {
	running, _ := cr.runningSpec(s.Name)
	var commands [][]*yaml.Node
	var secrets [][][]span
	sealing, own := false, cr.envFileValues(s.Name)
	for _, c := range d.commands(running) {
		nodes, command := d.stringList(c.path...)
		spans := cr.findSecrets(command, own)
		if keepRunningSpans(spans, command, c.running) {
			cr.addNoteOnce(staysUnsealed, "services", s.Name, c.key)
		}

		switch {
		case len(slices.Concat(spans...)) == 0:
		case !cr.upgraded():
			cr.addNote("its secrets are stored unencrypted, because the cluster has not finished its upgrade: "+
				"change them and "+applyAfterUpgrade, "services", s.Name, c.key)
			clear(spans)
		default:
			sealing = true
		}

		commands, secrets = append(commands, nodes), append(secrets, spans)
	}

	declared := specfile.MappingValue(d.root, "secrets")
	isMalformed := declared != nil && declared.Kind != yaml.MappingNode // it is reported as a type error
	if !sealing || isMalformed {
		return
	}

	for i, nodes := range commands {
		for j, n := range nodes {
			d.sealSpans(n, secrets[i][j])
		}
	}
}

// stringList returns the items of the list of strings at a path, or nothing.
func (d specDraft) stringList(at ...string) (nodes []*yaml.Node, values []string) {
	n := d.root
	for _, key := range at {
		if i, err := strconv.Atoi(key); err == nil && n.Kind == yaml.SequenceNode {
			n = n.Content[i]
		} else if n = specfile.MappingValue(n, key); n == nil {
			return nil, nil
		}
	}
	if n.Kind != yaml.SequenceNode || n.Decode(&values) != nil || len(values) != len(n.Content) {
		return nil, nil
	}
	return n.Content, values
}

// sealSpans replaces parts of an argument with references to new secrets. Their names are only
// numbers, because the name of a variable could suggest which value was replaced.
func (d specDraft) sealSpans(arg *yaml.Node, spans []span) {
	var text string
	if arg.Decode(&text) != nil {
		return
	}

	secrets := d.parent(arg.Line, []string{"secrets", ""})
	for _, m := range secretReferenceRE.FindAllStringSubmatchIndex(text, -1) {
		reference, name := span{m[0], m[1]}, text[m[2]:m[3]]
		if specfile.MappingValue(secrets, name) == nil || strings.HasPrefix(name, generatedSecretPrefix) {
			spans = append(spans, reference) // the container must get this text as it is
			continue
		}
		spans = slices.DeleteFunc(spans, func(s span) bool { return s.start < reference.end && reference.start < s.end })
	}

	var out strings.Builder
	done := 0
	for _, merged := range mergeSpans(spans) {
		name := generatedSecretPrefix + strconv.Itoa(len(secrets.Content)/2+1)
		d.setNew(arg.Line, text[merged.start:merged.end], "secrets", name)
		out.WriteString(text[done:merged.start] + "${secret:" + name + "}")
		done = merged.end
	}

	if len(spans) > 0 {
		arg.SetString(out.String() + text[done:])
	}
}

// mergeSpans sorts spans, and returns them with those that touch or overlap joined.
func mergeSpans(spans []span) (merged []span) {
	slices.SortFunc(spans, func(a, b span) int { return cmp.Compare(a.start, b.start) })
	for _, s := range spans {
		if last := len(merged) - 1; last >= 0 && s.start <= merged[last].end {
			merged[last].end = max(merged[last].end, s.end)
		} else {
			merged = append(merged, s)
		}
	}
	return merged
}
