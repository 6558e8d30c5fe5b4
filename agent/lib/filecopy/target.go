package filecopy

import (
	"io/fs"
	"path"
	"strings"
)

// TopOf returns the top of the archive of a source. "DIR/." stands for the contents of DIR.
func TopOf(source string) string {
	if base := path.Base(source); base != "/" && base != ".." {
		return base
	}
	return contents
}

// NamesDirectory reports whether a path is written so that it must be a directory, or a link to one.
func NamesDirectory(name string) bool { return strings.HasSuffix(name, "/") || TopOf(name) == contents }

// pathKind is what a path holds.
type pathKind int

const (
	missing pathKind = iota
	directory
	nonDirectory
)

func kindOf(mode fs.FileMode) pathKind {
	if mode.IsDir() {
		return directory
	}
	return nonDirectory
}

// goesInside reports whether the source is copied into dest, under its own name. Otherwise it becomes dest.
func goesInside(source pathKind, dest string, found pathKind) (bool, error) {
	switch {
	case found == directory:
		return true, nil
	case found == nonDirectory && (source == directory || NamesDirectory(dest)):
		return false, Errorf("%s is not a directory: choose a directory, or a name that does not exist", dest)
	case source == nonDirectory && NamesDirectory(dest):
		return false, Errorf("the directory %s does not exist: create it first", dest)
	}
	return false, nil
}

// checkReplaces refuses to replace a directory with anything else, or anything else with a directory.
func checkReplaces(name string, source, found pathKind) error {
	switch {
	case found == directory && source == nonDirectory:
		return Errorf("%q is a directory, which a file cannot replace: move it away first", name)
	case found == nonDirectory && source == directory:
		return Errorf("%q is a file or a link, which a directory cannot replace: move it away first", name)
	}
	return nil
}
