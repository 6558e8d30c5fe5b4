package fsm

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"strings"
	"testing"
)

func TestCommandsAreInCommandFiles(t *testing.T) {
	files := declaringFiles(t)
	if files["Place.apply"] == "" {
		t.Fatal("found no method Place.apply, so this test no longer recognizes commands")
	}

	for name, file := range files {
		command, isCommand := strings.CutSuffix(name, ".apply")
		if !isCommand {
			continue
		}

		if !strings.HasSuffix(file, "_commands.go") {
			t.Errorf("%s is in %s, want a file named SUBJECT_commands.go", name, file)
		}
		for _, part := range []string{command, command + ".Kind", command + ".author"} {
			if other, ok := files[part]; ok && other != file {
				t.Errorf("%s is in %s, want it beside %s in %s", part, other, name, file)
			}
		}
	}
}

// declaringFiles maps each type ("Place") and method ("Place.apply") outside the tests to its file.
func declaringFiles(t *testing.T) map[string]string {
	t.Helper()
	paths, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}

	files := map[string]string{}
	for _, path := range paths {
		if strings.HasSuffix(path, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}

		for node := range ast.Preorder(file) {
			switch node := node.(type) {
			case *ast.TypeSpec:
				files[node.Name.Name] = path
			case *ast.FuncDecl:
				if node.Recv != nil {
					files[types.ExprString(node.Recv.List[0].Type)+"."+node.Name.Name] = path
				}
			}
		}
	}
	return files
}
