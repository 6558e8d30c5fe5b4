package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"orch/scripts/testkit/testutil"
)

// testFunction is a function in a test file.
type testFunction struct {
	calls []string // by name, without the package or the receiver
	gates []string // variables without which it skips the test
}

// skipUnlessSet matches `if os.Getenv("NAME") == "" { testutil.NotApplicable(…) }`.
var skipUnlessSet = regexp.MustCompile(`os\.Getenv\("(\w+)"\)\s+(?:if \w+ )?== "" \{\s+testutil\.NotApplicable`)

// readTestFunctions returns the functions of the test files below scripts, by directory and name.
func readTestFunctions(t *testing.T) map[string]map[string]testFunction {
	t.Chdir("../../..")
	dirs := map[string]map[string]testFunction{}
	err := filepath.WalkDir("scripts", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, "_test.go") || strings.Contains(path, "/testdata/") {
			return err
		}
		source, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, source, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		dir := filepath.Dir(path)
		if dirs[dir] == nil {
			dirs[dir] = map[string]testFunction{}
		}
		for _, decl := range file.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok {
				text := source[fn.Pos()-file.FileStart : fn.End()-file.FileStart]
				dirs[dir][fn.Name.Name] = describeFunction(dirs[dir][fn.Name.Name], fn, string(text))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return dirs
}

// describeFunction adds to f, because methods of different types can have the same name.
func describeFunction(f testFunction, fn *ast.FuncDecl, text string) testFunction {
	for _, match := range skipUnlessSet.FindAllStringSubmatch(text, -1) {
		f.gates = append(f.gates, match[1])
	}
	ast.Inspect(fn, func(n ast.Node) bool {
		if call, ok := n.(*ast.CallExpr); ok {
			switch fun := call.Fun.(type) {
			case *ast.Ident:
				f.calls = append(f.calls, fun.Name)
			case *ast.SelectorExpr:
				f.calls = append(f.calls, fun.Sel.Name)
			}
		}
		return true
	})
	if slices.Contains(f.calls, "ProofPackage") {
		f.gates = append(f.gates, testutil.ProofPackageVariable)
	}
	return f
}

// releaseGates returns the variables that a test or its helpers need, except for those of benchmarks and CI.
func releaseGates(functions map[string]testFunction, test string) []string {
	gates, seen := map[string]bool{}, map[string]bool{}
	for queue := []string{test}; len(queue) > 0; queue = queue[1:] {
		if name := queue[0]; !seen[name] {
			seen[name] = true
			queue = append(queue, functions[name].calls...)
			for _, gate := range functions[name].gates {
				gates[gate] = true
			}
		}
	}
	maps.DeleteFunc(gates, func(gate string, _ bool) bool {
		return gate == "PACKAGE" || strings.HasPrefix(gate, "BENCH_")
	})
	return slices.Sorted(maps.Keys(gates))
}

func variablesOf(p proof) (names []string) {
	for _, setting := range p.env {
		name, _, _ := strings.Cut(setting, "=")
		names = append(names, name)
	}
	if p.usesPackage {
		names = append(names, testutil.ProofPackageVariable)
	}
	return slices.Sorted(slices.Values(names))
}

func TestEveryProofHasItsTests(t *testing.T) {
	dirs := readTestFunctions(t)
	for _, p := range proofs() {
		if (p.command == nil) == (p.tests == nil) {
			t.Errorf("%s needs either a command or tests", p.name)
		}
		for _, test := range p.tests {
			if _, ok := dirs[p.dir][test]; !ok {
				t.Errorf("%s: %s has no %s", p.name, p.dir, test)
			} else if gates := releaseGates(dirs[p.dir], test); !slices.Equal(gates, variablesOf(p)) {
				t.Errorf("%s sets %q, but %s is skipped without %q", p.name, variablesOf(p), test, gates)
			}
		}
		for _, path := range slices.Concat(p.command, p.inputs) {
			if _, err := os.Stat(path); err != nil && strings.Contains(path, "/") {
				t.Errorf("%s: %v", p.name, err)
			}
		}
	}
}

func TestEveryGatedTestIsInAProof(t *testing.T) {
	for dir, functions := range readTestFunctions(t) {
		for test := range functions {
			if !strings.HasPrefix(test, "Test") || dir == "scripts/run/release" {
				continue
			}
			listed := slices.ContainsFunc(proofs(), func(p proof) bool {
				return p.dir == dir && slices.Contains(p.tests, test)
			})
			if gates := releaseGates(functions, test); len(gates) > 0 && !listed {
				t.Errorf("%s: %s is skipped without %q, so nothing runs it; add it to proofs.go", dir, test, gates)
			}
		}
	}
}

func TestMakefileAndProofsAgree(t *testing.T) {
	makefile, err := os.ReadFile("../../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	targets := regexp.MustCompile(`(?m)^PROOF_TARGETS :=((?:.*\\\n)*.*)`).FindSubmatch(makefile)
	if targets == nil {
		t.Fatal("the Makefile has no PROOF_TARGETS")
	}
	for target := range strings.FieldsSeq(strings.ReplaceAll(string(targets[1]), `\`, "")) {
		name := strings.TrimPrefix(strings.TrimPrefix(target, "test-"), "check-")
		if _, err := parseArgs(proofs(), []string{name}); err != nil {
			t.Errorf("make %s: %v", target, err)
		}
		if !strings.Contains(string(makefile), "\n"+target+": ## ") {
			t.Errorf("make help-all does not list %s", target)
		}
	}
	for _, p := range proofs() {
		if len(p.command) > 1 && p.command[0] == "make" && !strings.Contains(string(makefile), "\n"+p.command[1]+":") {
			t.Errorf("%s: the Makefile has no target %s", p.name, p.command[1])
		}
	}
}

func TestEveryStageOfTheSlowTierIsAProof(t *testing.T) {
	makefile, err := os.ReadFile("../../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	recipe := regexp.MustCompile(`(?m)^test-slow:.*((?:\n\t.*)+)`).FindSubmatch(makefile)
	if recipe == nil {
		t.Fatal("the Makefile has no recipe for test-slow")
	}

	for _, stage := range regexp.MustCompile(`\b(lint|(test|check)-[\w-]+)`).FindAllString(string(recipe[1]), -1) {
		runsStage := func(p proof) bool {
			return slices.Contains(p.command, stage) || slices.Contains(p.command, "STAGE="+stage)
		}
		if !slices.ContainsFunc(proofs(), runsStage) {
			t.Errorf("no proof runs make %s; add it to partsOfTestAll", stage)
		}
	}
}
