package specfile

import (
	"regexp"

	"github.com/mattn/go-shellwords"
	"go.yaml.in/yaml/v3"
)

var jobCommandKeyRE = regexp.MustCompile(`^jobs\.[^.]+\.command$`)

// SplitCommand rewrites a string as the list of its words, as Compose splits a command. Otherwise it leaves n
// unchanged, and returns what it expected. That never quotes the command, which may contain a secret.
func SplitCommand(n *yaml.Node) (want string) {
	if n == nil || n.Kind != yaml.ScalarNode || n.ShortTag() == "!!null" {
		return ""
	}

	parser := shellwords.NewParser()
	words, err := parser.Parse(n.Value)
	if err != nil {
		return "has an unclosed quote or an unquoted parenthesis: correct it, or write a list such as [echo, hello]"
	}
	if parser.Position >= 0 { // the parser has dropped the rest
		return "has one of ; & | < >, but no shell runs it: write sh -c 'first && second', or quote the character"
	}

	*n = yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq", Line: n.Line}
	for _, word := range words {
		n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: word, Line: n.Line})
	}
	return ""
}
