package compose

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"go.yaml.in/yaml/v3"

	"orch/fsm/lazyregexp"
)

var (
	variableRE           = lazyregexp.New(`\$\{?(\w+)`)
	variableExpressionRE = lazyregexp.New(`\$\{[^}]*\}`)
	// unsetVariableRE matches the parser's warning about an unset variable.
	unsetVariableRE = lazyregexp.New(`The "([^"]+)" variable is not set`)
)

// placeholderValue stands in for a required variable. It is valid in most places, such as a port
// or an image's tag.
const placeholderValue = "1"

// substitute interpolates one string for the parser. It records a fault instead of returning it,
// so that the parser goes on to the others, unless the variables have exceeded their limit.
func (cr *converter) substitute(text string, lookup template.Mapping) (string, error) {
	if !strings.Contains(text, "$") {
		return text, nil
	}

	var used, missing []string
	expansion := cr.variables.expansion
	for {
		if len(cr.errs) >= maxFaults {
			return "", errReported
		}

		tracked := cr.variables.trackLookups(expansion.LimitValue(lookup), &used)
		result, err := template.Substitute(text, func(name string) (string, bool) {
			if slices.Contains(missing, name) {
				return placeholderValue, true
			}
			return tracked(name)
		})

		var required *template.MissingRequiredError
		switch {
		case expansion.Fault != "":
			line, at := cr.markUses(text)
			cr.addLoadError(line, at+": "+expansion.Fault)
			return "", errors.New(expansion.Fault)
		case err == nil:
			cr.variables.recordInterpolated(result, used)
			return result, nil
		case !errors.As(err, &required) || slices.Contains(missing, required.Variable):
			line, at := cr.markUses(text)
			cr.addLoadError(line, at+": invalid variable reference: write ${NAME}, or $$ for a dollar sign")
			return placeholderValue, nil
		}

		missing = append(missing, required.Variable)
		cr.markUses(text)

		if !cr.variables.missing[required.Variable] {
			cr.variables.missing[required.Variable] = true
			requiredUse := regexp.MustCompile(`\$\{` + regexp.QuoteMeta(required.Variable) + `:?\?`)
			line, at := cr.markLines(requiredUse.MatchString)
			cr.addLoadError(line, fmt.Sprintf("error while interpolating %s: %v", at, required))
		}
	}
}

// textUse is a string of the files, with its key.
type textUse struct {
	line int
	key  string
}

// markUses is markLines for the strings that equal text. It has an index, because every string may need it.
func (cr *converter) markUses(text string) (line int, at string) {
	if cr.textUses == nil {
		cr.textUses = map[string][]textUse{}
		cr.lines.walkAll(func(n *yaml.Node, at []string) {
			if n.Kind == yaml.ScalarNode && strings.Contains(n.Value, "$") {
				cr.textUses[n.Value] = append(cr.textUses[n.Value], textUse{n.Line, dottedPath(at)})
			}
		})
	}

	uses := cr.textUses[text]
	if len(uses) == 0 {
		return 0, ""
	}

	for _, use := range uses {
		cr.faultyLines[use.line] = true
	}
	cr.textUses[text] = uses[:1] // the others need not be marked again
	return uses[0].line, uses[0].key
}

// markLines marks the lines of all matching strings as faulty, and returns the line and key of the
// first.
func (cr *converter) markLines(matches func(value string) bool) (line int, key string) {
	cr.lines.walkAll(func(n *yaml.Node, at []string) {
		if n.Kind == yaml.ScalarNode && matches(n.Value) {
			cr.faultyLines[n.Line] = true
			if line == 0 {
				line, key = n.Line, dottedPath(at)
			}
		}
	})
	return line, key
}

// walkAll calls walk for every document of every file.
func (l lineIndex) walkAll(visit func(n *yaml.Node, at []string)) {
	for _, s := range l.sources {
		for _, document := range s.documents {
			walk(document, nil, visit)
		}
	}
}

// maxListedVariables limits the names in the note about unset variables.
const maxListedVariables = 20

// noteUnsetVariables turns the parser's warnings about unset variables into one note.
func (cr *converter) noteUnsetVariables(warnings []string) {
	var names []string
	for _, w := range warnings {
		if m := unsetVariableRE.FindStringSubmatch(w); m != nil {
			names = append(names, m[1])
		}
	}
	if len(names) == 0 {
		return
	}

	firstUse := map[string]int{}
	cr.lines.walkAll(func(n *yaml.Node, _ []string) {
		for _, m := range variableRE.FindAllStringSubmatch(n.Value, -1) {
			firstUse[m[1]] = cmp.Or(firstUse[m[1]], n.Line)
		}
	})
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(cmp.Compare(firstUse[a], firstUse[b]), cmp.Compare(a, b)) })
	names = slices.Compact(names)

	text := "variable " + names[0] + " is not set: using an empty string"
	if len(names) > 1 {
		text = "variables " + joinLimited(names, maxListedVariables) + " are not set: using empty strings"
	}
	cr.notes = append(cr.notes, note{line: firstUse[names[0]], text: text})
}
