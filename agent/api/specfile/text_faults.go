package specfile

import (
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v3"

	"orch/agent/lib/textfile"
)

const noBreakSpaceFault = "this line has a no-break space (U+00A0), as text copied from a web page often has: replace it with a normal space"

var (
	fenceRE = regexp.MustCompile("^(```|~~~)[\\w.-]*\\s*$")
	// misplacedSpaceRE matches a no-break space where YAML needs a space: in the indentation, or
	// after a dash or a key.
	misplacedSpaceRE = regexp.MustCompile(`^[ -]*([\w."-]+: *)?\x{a0}`)
	// unquotedIPv6RE matches an IPv6 address that begins with a colon in a list in brackets.
	unquotedIPv6RE = regexp.MustCompile(`^[^#]*[\[,] *(::[0-9a-fA-F:./]*) *(?:,|\](?:$|[ ,}\r]))`)
)

// FindTextFault returns the line and description of damage that a YAML file got from being copied,
// typed or saved, or 0. The YAML parser would name another line or cause, or accept it as a value.
// documents and parseErr are the parser's result for content.
func FindTextFault(content []byte, documents []*yaml.Node, parseErr error) (line int, text string) {
	if len(documents) > 0 && isKubernetesObject(documents[0]) {
		return documents[0].Line, kubernetesFault
	}
	if parseErr != nil {
		// The YAML parser has a higher limit of its own, and its errors have no types.
		if f := syntaxFault("", parseErr); strings.Contains(f.Text, "exceeded max depth") {
			return max(1, f.Line), tooDeep
		}
		if line, text := findFlowVariable(content); line > 0 {
			return line, text
		}
	}

	if parseErr != nil || len(documents) == 0 || documents[0].Kind != yaml.MappingNode {
		for i, l := range strings.Split(string(content), "\n") {
			if text := lineFault(l, parseErr); text != "" {
				return i + 1, text
			}
		}
	}
	if line := findMisplacedSpace(documents); line > 0 {
		return line, noBreakSpaceFault
	}
	return 0, ""
}

const kubernetesFault = "this is a Kubernetes manifest, which orch does not read: " +
	"apply a Compose file, or a spec that starts with name: and image:"

func isKubernetesObject(document *yaml.Node) bool {
	return MappingValue(document, "apiVersion") != nil && MappingValue(document, "kind") != nil
}

// findEncodingFault names the first line of an included file that is not text, or returns "".
func findEncodingFault(content []byte) string {
	for i, line := range strings.Split(string(content), "\n") {
		if !textfile.IsText(line) {
			return fmt.Sprintf("line %d %s", i+1, textfile.NotText)
		}
	}
	return ""
}

func lineFault(line string, parseErr error) string {
	failedWith := func(text string) bool { return parseErr != nil && strings.Contains(parseErr.Error(), text) }
	switch {
	case !textfile.IsText(line):
		return "this line " + textfile.NotText
	case fenceRE.MatchString(line):
		return "this line is a Markdown code fence: remove it and the matching one"
	case misplacedSpaceRE.MatchString(line):
		return noBreakSpaceFault
	case strings.HasPrefix(strings.TrimLeft(line, " "), "\t") && strings.TrimSpace(line) != "" &&
		(failedWith("tab character") || failedWith("cannot start any token")):
		return "this line is indented with a tab: YAML only allows spaces"
	case failedWith("expected node content") && unquotedIPv6RE.MatchString(line):
		return `YAML needs quotes around an address that begins with a colon: write "` + unquotedIPv6RE.FindStringSubmatch(line)[1] + `"`
	}
	return ""
}

// findMisplacedSpace returns the line of the first unquoted value with a no-break space that was
// meant as a separator, or 0.
func findMisplacedSpace(nodes []*yaml.Node) int {
	for _, n := range nodes {
		if n.Kind == yaml.ScalarNode && n.Style == 0 && (misplacedSpaceRE.MatchString(n.Value) || strings.HasSuffix(n.Value, "\u00a0")) {
			return n.Line
		}
		if line := findMisplacedSpace(n.Content); line > 0 {
			return line
		}
	}
	return 0
}
