package compose

import (
	"bytes"
	"errors"
	"os"
	"strings"

	"go.yaml.in/yaml/v3"

	"orch/agent/api/specfile"
	"orch/agent/lib/textfile"
)

// The parser opens label files and the env files of included projects itself, and reads only UTF-8. It gets a
// temporary, decoded copy of a file in UTF-16.

// includedEnvFile is an env file of an entry of include.
type includedEnvFile struct {
	File
	entry *yaml.Node
	item  *yaml.Node // of env_file; nil for the default, .env
}

// needsCopy reports whether decoding does more than remove a byte order mark, which the parser does too.
func needsCopy(f File) bool { return !bytes.HasSuffix(f.Content, textfile.Decode(f.Content)) }

// redirectIncludes edits the entries of include so that they name the copies of their env files.
func (cr *converter) redirectIncludes() {
	for _, f := range cr.envFilesToCopy {
		if !cr.markEdited(f.entry.Line) {
			cr.addLoadError(f.entry.Line, "a nested include cannot read "+f.Name+": save that file as UTF-8")
			continue
		}

		path := strings.ReplaceAll(cr.decodedCopy(f.File), "$", "$$")
		if f.item != nil {
			f.item.Value = path
			continue
		}

		if f.entry.Kind == yaml.ScalarNode {
			included := &yaml.Node{Kind: yaml.ScalarNode, Value: f.entry.Value, Line: f.entry.Line}
			*f.entry = yaml.Node{Kind: yaml.MappingNode, Anchor: f.entry.Anchor, Line: f.entry.Line}
			specfile.AddKey(f.entry, "path", included)
		}
		specfile.RemoveKey(f.entry, "env_file") // it may be an empty list
		specfile.AddKey(f.entry, "env_file", &yaml.Node{Kind: yaml.ScalarNode, Value: path, Line: f.entry.Line})
	}
}

// decodedCopy returns the path of a file's copy, which only this user can read.
func (cr *converter) decodedCopy(f File) string {
	if path, exists := cr.copies[f.Name]; exists {
		return path
	}

	file, err := os.CreateTemp("", "orchctl-*.env")
	if err == nil {
		cr.copies[f.Name] = file.Name()
		_, err = file.Write(textfile.Decode(f.Content))
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		text := "cannot convert the file: " + err.Error() + "; save it as UTF-8"
		cr.errs = append(cr.errs, specfile.Fault{File: f.Name, Text: text})
		return os.DevNull
	}
	return file.Name()
}

// withOriginalNames replaces the paths of copies in an error of the parser.
func (cr *converter) withOriginalNames(text string) string {
	for name, path := range cr.copies {
		text = strings.ReplaceAll(text, path, name)
	}
	return text
}

func (cr *converter) removeCopies() {
	for _, path := range cr.copies {
		os.Remove(path)
	}
}
