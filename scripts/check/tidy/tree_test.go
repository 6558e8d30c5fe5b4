package tidy

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// module is the prefix of our own import paths.
const module = "orch"

// sourceTree is a repository as the rules see it, sorted by path.
type sourceTree struct {
	topDirs []string
	paths   []string // of all files
	texts   []textFile
	goFiles []goFile // without testdata: the Go tool does not build it
}

// textFile is a file without zero bytes.
type textFile struct {
	path string
	data []byte
}

// goFile is a parsed Go file.
type goFile struct {
	textFile
	dir   string // of its package
	test  bool
	set   *token.FileSet
	ast   *ast.File
	names map[string]string // local name of each import → its path
}

// topLevelFiles are read even if Git cannot say that they are tracked.
var topLevelFiles = []string{
	".dockerignore", ".gitignore", "CHANGELOG.md", "LICENSE", "Makefile", "README.md", "go.mod", "go.sum",
}

// readTree reads the tracked files, and those that may be new work. It leaves out what an editor or a user
// has put beside them.
func readTree(top fs.FS, tracked []string) (*sourceTree, error) {
	isTracked := map[string]bool{}
	for _, file := range tracked {
		for p := file; p != "."; p = path.Dir(p) {
			isTracked[p] = true
		}
	}

	t := &sourceTree{}
	err := fs.WalkDir(top, ".", func(p string, d fs.DirEntry, err error) error {
		if err != nil || p == "." {
			return err
		}

		isOurs := isTracked[p] || mayBeSource(p)
		switch {
		case d.IsDir() && !isOurs:
			return fs.SkipDir
		case d.IsDir() && path.Dir(p) == ".":
			t.topDirs = append(t.topDirs, p)
		case d.Type().IsRegular() && isOurs:
			return t.read(top, p)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the repository: %w", err)
	}
	return t, nil
}

// mayBeSource reports whether a path is a known one at the top, or lies in a known directory and is not hidden.
func mayBeSource(p string) bool {
	first, _, _ := strings.Cut(p, "/")
	isKnown := slices.Contains(topLevelDirs, first) || slices.Contains(topLevelFiles, first)
	return isKnown && !strings.Contains(p, "/.")
}

// trackedFiles returns nothing for a source archive, even within another repository, or if Git fails or is missing.
func trackedFiles(top string) []string {
	if _, err := os.Stat(filepath.Join(top, ".git")); err != nil {
		return nil
	}

	list, err := exec.Command("git", "-C", top, "ls-files", "-z").Output()
	if err != nil {
		return nil
	}
	return strings.FieldsFunc(string(list), func(r rune) bool { return r == 0 })
}

func (t *sourceTree) read(top fs.FS, p string) error {
	data, err := fs.ReadFile(top, p)
	if err != nil {
		return err
	}
	t.paths = append(t.paths, p)
	if bytes.IndexByte(data, 0) >= 0 {
		return nil
	}
	text := textFile{p, data}
	t.texts = append(t.texts, text)
	if !strings.HasSuffix(p, ".go") || slices.Contains(strings.Split(p, "/"), "testdata") {
		return nil
	}
	f := goFile{
		textFile: text, dir: path.Dir(p), test: strings.HasSuffix(p, "_test.go"), set: token.NewFileSet(), names: map[string]string{},
	}
	f.ast, err = parser.ParseFile(f.set, p, data, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	for _, s := range f.ast.Imports {
		from, err := strconv.Unquote(s.Path.Value)
		if err != nil {
			return err
		}
		name := path.Base(from)
		if s.Name != nil {
			name = s.Name.Name
		} else if name == "v2" { // math/rand/v2 and similar
			name = path.Base(path.Dir(from))
		}
		f.names[name] = from
	}
	t.goFiles = append(t.goFiles, f)
	return nil
}

// usesVirtualTime reports whether a test file runs its tests in testing/synctest bubbles.
func (f goFile) usesVirtualTime() bool {
	return f.test && slices.ContainsFunc(f.ast.Imports, func(s *ast.ImportSpec) bool { return s.Path.Value == `"testing/synctest"` })
}

func (f goFile) findingAt(n ast.Node, format string, args ...any) finding {
	return finding{f.path, f.set.Position(n.Pos()).Line, fmt.Sprintf(format, args...)}
}

// forEachImport visits each import of a file.
func (f goFile) forEachImport(yield func(from string, at *ast.ImportSpec)) {
	for _, s := range f.ast.Imports {
		from, _ := strconv.Unquote(s.Path.Value)
		yield(from, s)
	}
}

// forEachCall visits each function call with the callee's import path and name, and the name of the
// enclosing top-level function.
func (f goFile) forEachCall(visit func(pkg, name string, call *ast.CallExpr, within string)) {
	for _, d := range f.ast.Decls {
		within := ""
		if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv == nil {
			within = fn.Name.Name
		}
		ast.Inspect(d, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok {
				return true
			}
			switch fun := call.Fun.(type) {
			case *ast.Ident:
				visit("", fun.Name, call, within)
			case *ast.SelectorExpr:
				if x, ok := fun.X.(*ast.Ident); ok {
					visit(f.names[x.Name], fun.Sel.Name, call, within)
				} else {
					visit("", "."+fun.Sel.Name, call, within)
				}
			}
			return true
		})
	}
}

// isUnder reports whether p is dir or inside it.
func isUnder(p, dir string) bool { return p == dir || strings.HasPrefix(p, dir+"/") }
