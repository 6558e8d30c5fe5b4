package compose

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"orch/agent/api/specfile"
	"orch/agent/lib/textfile"
	"orch/fsm/lazyregexp"
)

// The names that Compose looks for, in the order of its preference.
var (
	defaultFileNames  = []string{"compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"}
	overrideFileNames = []string{"compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml"}
)

// ErrNoFile means that FindFiles found no Compose file.
var ErrNoFile = errors.New("no " + strings.Join(defaultFileNames, ", ") + " in this directory or its parents")

// FindFiles sets in.Files as 'docker compose' does without -f in the current directory: to the
// files in COMPOSE_FILE, or else to the nearest file with a usual name and its override file.
func (in *Input) FindFiles() error {
	in.workingDir = "."
	var v variables
	var faults specfile.Error
	captureWarnings(func() { v, faults = readVariables(*in, ".") }) // ReadFiles reports the warnings

	if faults != nil {
		return faults
	}

	names := splitList(v.all["COMPOSE_FILE"], cmp.Or(v.all["COMPOSE_PATH_SEPARATOR"], string(os.PathListSeparator)))
	origin := "COMPOSE_FILE: "
	if len(names) == 0 {
		if names, origin = findDefaultFiles(), ""; len(names) == 0 {
			return ErrNoFile
		}
	}

	for _, name := range names {
		content, err := readTextFile(name)
		if err != nil {
			return fmt.Errorf("%s%w", origin, err)
		}
		in.Files = append(in.Files, File{name, content})
	}

	return nil
}

func findDefaultFiles() []string {
	for dir := "."; ; dir = filepath.Join(dir, "..") {
		if file := firstExisting(dir, defaultFileNames); file != "" {
			if override := firstExisting(dir, overrideFileNames); override != "" {
				return []string{file, override}
			}
			return []string{file}
		}
		if abs, err := filepath.Abs(dir); err != nil || abs == filepath.Dir(abs) {
			return nil
		}
	}
}

func firstExisting(dir string, names []string) string {
	for _, name := range names {
		if file := filepath.Join(dir, name); isFile(file) {
			return file
		}
	}
	return ""
}

// UnreadOverrideFile returns the override file that would have been read if the first file had not
// been named explicitly, or "".
func (in *Input) UnreadOverrideFile() string {
	if in.workingDir != "" || !slices.Contains(defaultFileNames, filepath.Base(in.Files[0].Name)) {
		return ""
	}
	override := firstExisting(filepath.Dir(in.Files[0].Name), overrideFileNames)
	if slices.ContainsFunc(in.Files, func(f File) bool { return samePath(f.Name, override) }) {
		return ""
	}
	return override
}

// These match top-level keys, also in a file that has a syntax error.
var (
	composeKeyRE = lazyregexp.New(`(?m)^(services|include):`)
	specKeyRE    = lazyregexp.New(`(?m)^image:`)
)

// IsCompose reports whether in.Files are Compose files rather than native spec files. A mix is an
// error.
func (in *Input) IsCompose() (bool, error) {
	var composeFile, specFile string
	for _, f := range in.Files {
		if text := textfile.DecodeLines(f.Content); IsComposeFile(text) || composeKeyRE.Match(text) {
			composeFile = f.Name
		} else if specKeyRE.Match(text) {
			specFile = f.Name
		}
	}
	if composeFile != "" && specFile != "" {
		return false, fmt.Errorf("%s is a Compose file and %s is an orch spec file: apply them with separate commands", composeFile, specFile)
	}
	// FindFiles looks for Compose files, so what it has found is one unless its content shows otherwise.
	isPresumedCompose := in.workingDir != "" && specFile == ""
	return composeFile != "" || isPresumedCompose, nil
}
