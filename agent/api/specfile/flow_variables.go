package specfile

import (
	"bytes"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"
)

// variableRE matches ${NAME} with its modifiers, which may contain one more level of variables.
var variableRE = regexp.MustCompile(`\$\{(?:[^{}\n]|\{[^{}\n]*\})*\}`)

// variableMask replaces the characters of a variable. It is a letter to YAML, and from Unicode's private use area.
const variableMask = "\ue000"

// findFlowVariable returns the line of the first unquoted variable inside braces or brackets, and the advice for it,
// or 0. YAML takes the braces of such a variable for a mapping, and names the line before the outer bracket.
//
// Only a parser knows what is inside brackets, quotes or comments. So the file is parsed with masked variables.
func findFlowVariable(content []byte) (line int, text string) {
	masked := variableRE.ReplaceAllFunc(content, func(variable []byte) []byte {
		return bytes.Repeat([]byte(variableMask), len(bytes.Runes(variable)))
	})

	for decoder := yaml.NewDecoder(bytes.NewReader(masked)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); err != nil {
			return 0, "" // the file has ended, or has another fault
		}

		if value := findMaskedFlowValue(&document); value != nil {
			return value.Line, "a variable inside { } or [ ] needs quotes around the whole value, as in " +
				quotedExample(content, value)
		}
	}
}

// findMaskedFlowValue returns the first unquoted value below n that has a variable and is inside brackets, or nil.
func findMaskedFlowValue(n *yaml.Node) *yaml.Node {
	for _, child := range n.Content {
		isPlain := child.Kind == yaml.ScalarNode && child.Style&^yaml.TaggedStyle == 0
		if isPlain && n.Style&yaml.FlowStyle != 0 && strings.Contains(child.Value, variableMask) {
			return child
		}
		if found := findMaskedFlowValue(child); found != nil {
			return found
		}
	}
	return nil
}

// variableNameRE matches a variable without a default value.
var variableNameRE = regexp.MustCompile(`^\$\{\w+\}`)

// quotedExample returns the value in quotes if it is only a variable's name. Other text may be a secret.
func quotedExample(content []byte, value *yaml.Node) string {
	const general = `["${PORT}:80"]`

	lines := slices.Collect(strings.Lines(string(content)))
	if value.Line > len(lines) || strings.Trim(value.Value, variableMask) != "" {
		return general
	}

	characters := []rune(lines[value.Line-1])
	name := variableNameRE.FindString(string(characters[min(value.Column-1, len(characters)):]))
	if len(name) != strings.Count(value.Value, variableMask) {
		return general
	}

	return `"` + name + `"`
}
