package specfile

import (
	"errors"
	"regexp"

	"github.com/mattn/go-shellwords"
	"go.yaml.in/yaml/v3"
)

var jobCommandKeyRE = regexp.MustCompile(`^jobs\.[^.]+\.command$`)

// SplitWords splits a command as Compose does. An error never quotes the command, which may contain a secret.
func SplitWords(command string) ([]string, error) {
	parser := shellwords.NewParser()
	words, err := parser.Parse(command)
	if err != nil {
		return nil, errors.New("has an unclosed quote or an unquoted parenthesis: close or quote it")
	}
	if parser.Position >= 0 { // the parser has dropped the rest
		return nil, errors.New("has one of ; & | < >, but no shell runs it: write sh -c 'first && second', " +
			"or quote the character")
	}
	return words, nil
}

// SplitCommand rewrites a string as the list of its words. It leaves any other node, or nil, as it is.
func SplitCommand(n *yaml.Node) error {
	if n == nil || n.Kind != yaml.ScalarNode || n.ShortTag() == "!!null" {
		return nil
	}

	words, err := SplitWords(n.Value)
	if err != nil {
		return err
	}

	*n = yaml.Node{Kind: yaml.SequenceNode, Tag: "!!seq", Line: n.Line}
	for _, word := range words {
		n.Content = append(n.Content, &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!str", Value: word, Line: n.Line})
	}
	return nil
}
