package service

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"orch/agent/lib/textfile"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/compose"
)

// maxEnvInput limits a value from stdin, and a file of variables. Linux starts no program with a longer variable.
const maxEnvInput = 128 << 10

// readVariables returns the variables of 'env set'. Its errors never quote a value.
func readVariables(cmd *cobra.Command, stderr io.Writer, args []string, file string) (map[string]string, error) {
	values := map[string]string{}
	if file != "" {
		content, err := readEnvInput(cmd, file)
		if err == nil {
			values, err = compose.ParseEnvFile(compose.File{Name: file, Content: content})
		}
		if err == nil && len(values) == 0 {
			err = fmt.Errorf("%s has no variable: expected lines of NAME=VALUE", file)
		}
		if err != nil {
			return nil, fmt.Errorf("--from: %w", err)
		}
	} else if len(args) == 0 {
		return nil, cli.WithUsage(cmd, errors.New("expected KEY=VALUE, KEY or --from FILE"))
	}

	for i, arg := range args {
		name, value, hasValue := strings.Cut(arg, "=")
		if !hasValue {
			// In 'KEY VALUE', the value must not be shown and stored as a name.
			if len(args) > 1 || file == "-" || strings.ContainsFunc(arg, unicode.IsSpace) {
				return nil, fmt.Errorf("argument %d: expected KEY=VALUE, in quotes if it has spaces; "+
					"to read a value from a prompt or stdin, pass only its KEY", i+1)
			}
			var err error
			if value, err = readValue(cmd, stderr, name); err != nil {
				return nil, err
			}
		}

		if !utf8.ValidString(name + value) { // JSON would replace those bytes
			return nil, fmt.Errorf("variable %.80q: expected text in UTF-8; encode other data, such as in base64", name)
		}
		values[name] = value
	}

	return values, nil
}

// readValue reads a value from a prompt, or all of stdin without the line ending that echo adds.
func readValue(cmd *cobra.Command, stderr io.Writer, name string) (value string, err error) {
	if cli.StdinIsTerminal(cmd) {
		value, err = cli.PromptSecret("-", cmd.InOrStdin(), stderr, name)
	} else {
		var content []byte
		content, err = readEnvInput(cmd, "-")
		value = strings.TrimSuffix(strings.TrimSuffix(textfile.TrimBOM(string(content)), "\n"), "\r")
	}
	if err == nil && value == "" { // a pipe from a command that has failed must not erase a password
		err = errors.New("got no value from the prompt or stdin; to set an empty one, write KEY=")
	}
	return value, err
}

func readEnvInput(cmd *cobra.Command, file string) ([]byte, error) {
	content, err := cli.ReadSecret(file, cmd.InOrStdin(), maxEnvInput+1)
	if len(content) > maxEnvInput {
		return nil, fmt.Errorf("expected at most %d bytes; mount larger values as files", maxEnvInput)
	}
	return content, err
}
