package tidy

import (
	"go/ast"
	"go/token"
	"slices"
	"strings"
)

// checkBannedCalls rejects calls that bypass the caller or the test clock.
func checkBannedCalls(t *sourceTree) (found []finding) {
	for _, f := range t.goFiles {
		program := f.ast.Name.Name == "main"
		prints := isUnder(f.dir, "cmd") || isUnder(f.dir, "scripts")
		f.forEachCall(func(pkg, name string, call *ast.CallExpr, within string) {
			switch {
			case pkg == "time" && name == "Sleep" && !f.usesVirtualTime():
				found = append(found, f.findingAt(call, "time.Sleep does not synchronize; wait for the condition with a deadline, or test in a testing/synctest bubble"))
			case pkg == "log" && (strings.HasPrefix(name, "Fatal") || strings.HasPrefix(name, "Panic")):
				found = append(found, f.findingAt(call, "log.%s exits the process without cleanup; return an error", name))
			case pkg == "os" && name == "Exit" && !(program && within == "main") && !(f.test && within == "TestMain"):
				found = append(found, f.findingAt(call, "os.Exit belongs in main and TestMain; return an error"))
			case pkg == "fmt" && name == "Fprintf" && isUnder(f.dir, "cmd/orchctl") && !f.test && formatsCells(call):
				found = append(found, f.findingAt(call, "a value could leave its cell of the table; use cli.Fprintf"))
			case !prints && (pkg == "fmt" && strings.HasPrefix(name, "Print") || pkg == "" && (name == "print" || name == "println")):
				found = append(found, f.findingAt(call,
					"%s writes to standard output; log with the logger that was passed in, or write to an io.Writer", name))
			}
		})
	}
	return found
}

// formatsCells reports whether a call of Fprintf has a tab in its format, and values.
func formatsCells(call *ast.CallExpr) bool {
	if len(call.Args) < 3 {
		return false
	}
	format, ok := call.Args[1].(*ast.BasicLit)
	return ok && strings.Contains(format.Value, `\t`)
}

func checkNoInit(t *sourceTree) (found []finding) {
	for _, f := range t.goFiles {
		for _, d := range f.ast.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv == nil && fn.Name.Name == "init" {
				found = append(found, f.findingAt(fn, "init has hidden side effects; make it a function that main calls"))
			}
		}
	}
	return found
}

func checkNoIota(t *sourceTree) (found []finding) {
	for _, f := range t.goFiles {
		if f.path != "fsm/command.go" {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if id, ok := n.(*ast.Ident); ok && id.Name == "iota" {
				found = append(found, f.findingAt(id, "number commands explicitly; an inserted line must not renumber the log"))
			}
			return true
		})
	}
	return found
}

func checkNoReplace(t *sourceTree) (found []finding) {
	for _, f := range t.texts {
		if f.path != "go.mod" {
			continue
		}
		for n, line := range numberedLines(f.data) {
			if word, _, _ := strings.Cut(strings.TrimSpace(line), " "); word == "replace" || strings.Contains(line, "=>") {
				found = append(found, finding{f.path, n, "use the released module; go install ignores replace directives"})
			}
		}
	}
	return found
}

// checkSingleRaftApply recognizes raft.Apply and ApplyLog by their two arguments.
func checkSingleRaftApply(t *sourceTree) (found []finding) {
	var places []finding
	for _, f := range t.goFiles {
		if f.test || !slices.ContainsFunc(f.ast.Imports, func(s *ast.ImportSpec) bool { return s.Path.Value == `"github.com/hashicorp/raft"` }) {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || len(call.Args) != 2 {
				return true
			}
			if s, ok := call.Fun.(*ast.SelectorExpr); ok && (s.Sel.Name == "Apply" || s.Sel.Name == "ApplyLog") {
				places = append(places, f.findingAt(call,
					"call Propose instead of raft.%s: it tells an unknown outcome from a failure", s.Sel.Name))
			}
			return true
		})
	}
	if len(places) == 1 && strings.HasPrefix(places[0].path, "agent/cluster/consensus/") {
		return nil
	}
	if len(places) == 0 {
		return []finding{{"agent/cluster/consensus", 0, "nothing calls raft.Apply: update this rule if it was renamed"}}
	}
	return places
}

// checkPureFSM makes sure that fsm depends only on the log.
func checkPureFSM(t *sourceTree) (found []finding) {
	outside := []string{"os", "net", "math/rand", "crypto/rand", "log", "syscall", "runtime", "unsafe"}
	clock := []string{"Now", "Since", "Until", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker", "Sleep"}
	for _, f := range t.goFiles {
		if f.test || !isUnder(f.dir, "fsm") {
			continue
		}
		f.forEachImport(func(from string, at *ast.ImportSpec) {
			if slices.ContainsFunc(outside, func(p string) bool { return isUnder(from, p) }) {
				found = append(found, f.findingAt(at,
					"the state may not depend on %s; let the proposer put the value into the command", from))
			}
		})
		ast.Inspect(f.ast, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.GoStmt:
				found = append(found, f.findingAt(n, "the state may not start goroutines; notify a subscriber"))
			case *ast.SelectorExpr:
				if x, ok := n.X.(*ast.Ident); ok && f.names[x.Name] == "time" && slices.Contains(clock, n.Sel.Name) {
					found = append(found, f.findingAt(n, "the state has no clock; use the timestamp of the command"))
				}
			case *ast.GenDecl:
				if n.Tok == token.IMPORT {
					return false
				}
			}
			return true
		})
	}
	return found
}
