package tidy

import (
	"go/ast"
	"go/token"
	"slices"
	"strconv"
	"time"
)

// minDeadline is the shortest wait whose expiry may fail a test on the wall clock. A busy machine
// exceeds anything shorter sooner or later.
const minDeadline = 10 * time.Second

// forEachWallClockFunc visits the functions of the tests that do not run in virtual time.
func (t *sourceTree) forEachWallClockFunc(visit func(goFile, *ast.FuncDecl)) {
	for _, f := range t.goFiles {
		if !f.isTestOrFixture() || f.usesVirtualTime() {
			continue
		}
		for _, decl := range f.ast.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok {
				visit(f, fn)
			}
		}
	}
}

// checkTestSleeps rejects a receive from time.After that has no alternative, which is a sleep.
func checkTestSleeps(t *sourceTree) (found []finding) {
	t.forEachWallClockFunc(func(f goFile, fn *ast.FuncDecl) {
		hasAlternative := map[ast.Stmt]bool{}
		ast.Inspect(fn, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.SelectStmt:
				for _, clause := range n.Body.List {
					hasAlternative[clause.(*ast.CommClause).Comm] = len(n.Body.List) > 1
				}
			case *ast.ExprStmt:
				if timeAfterArg(n) != nil && !hasAlternative[n] {
					found = append(found, f.findingAt(n, "a bare time.After is a sleep; wait for the condition, or use a testing/synctest bubble"))
				}
			}
			return true
		})
	})
	return found
}

// checkTestTimeLimits rejects tests that fail because something took too long.
func checkTestTimeLimits(t *sourceTree) (found []finding) {
	t.forEachWallClockFunc(func(f goFile, fn *ast.FuncDecl) {
		elapsedVars := map[string]bool{}
		ast.Inspect(fn, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.AssignStmt:
				noteElapsedVars(n, elapsedVars)
			case *ast.IfStmt:
				if assign, ok := n.Init.(*ast.AssignStmt); ok {
					noteElapsedVars(assign, elapsedVars)
				}
				if hasUpperLimit(n.Cond, elapsedVars) && failsTest(n.Body.List) {
					found = append(found, f.findingAt(n, "an upper limit on elapsed time; use a testing/synctest bubble or a benchmark"))
				}
			case *ast.CommClause:
				if wait, ok := constantDuration(timeAfterArg(n.Comm)); ok && wait < minDeadline && failsTest(n.Body) {
					found = append(found, f.findingAt(n, "a deadline of %s asserts speed; allow at least %s", wait, minDeadline))
				}
			}
			return true
		})
	})
	return found
}

func noteElapsedVars(assign *ast.AssignStmt, vars map[string]bool) {
	for i, value := range assign.Rhs {
		if name, ok := assign.Lhs[i].(*ast.Ident); ok && timeCallArg(value, "Since") != nil {
			vars[name.Name] = true
		}
	}
}

// hasUpperLimit reports whether a condition tests that an elapsed time is greater than something.
func hasUpperLimit(condition ast.Expr, elapsedVars map[string]bool) bool {
	isElapsed := func(e ast.Expr) bool {
		name, isName := e.(*ast.Ident)
		return isName && elapsedVars[name.Name] || timeCallArg(e, "Since") != nil
	}
	binary, ok := ast.Unparen(condition).(*ast.BinaryExpr)
	if !ok {
		return false
	}
	switch binary.Op {
	case token.GTR, token.GEQ:
		return isElapsed(binary.X)
	case token.LSS, token.LEQ:
		return isElapsed(binary.Y)
	}
	return hasUpperLimit(binary.X, elapsedVars) || hasUpperLimit(binary.Y, elapsedVars)
}

func failsTest(statements []ast.Stmt) bool {
	return slices.ContainsFunc(statements, func(s ast.Stmt) bool {
		statement, ok := s.(*ast.ExprStmt)
		if !ok {
			return false
		}
		call, ok := statement.X.(*ast.CallExpr)
		if !ok {
			return false
		}
		method, ok := call.Fun.(*ast.SelectorExpr)
		return ok && slices.Contains([]string{"Error", "Errorf", "Fatal", "Fatalf"}, method.Sel.Name)
	})
}

// timeAfterArg returns d if the statement is <-time.After(d), and otherwise nil.
func timeAfterArg(s ast.Stmt) ast.Expr {
	if statement, ok := s.(*ast.ExprStmt); ok {
		if receive, ok := statement.X.(*ast.UnaryExpr); ok && receive.Op == token.ARROW {
			return timeCallArg(receive.X, "After")
		}
	}
	return nil
}

// timeCallArg returns x if the expression is time.name(x), and otherwise nil.
func timeCallArg(e ast.Expr, name string) ast.Expr {
	if call, ok := e.(*ast.CallExpr); ok && len(call.Args) == 1 && timeMember(call.Fun) == name {
		return call.Args[0]
	}
	return nil
}

// timeMember returns "X" if the expression is time.X, and otherwise "".
func timeMember(e ast.Expr) string {
	if selector, ok := e.(*ast.SelectorExpr); ok {
		if pkg, ok := selector.X.(*ast.Ident); ok && pkg.Name == "time" {
			return selector.Sel.Name
		}
	}
	return ""
}

// constantDuration evaluates a product of literals and units, such as 2 * time.Second.
func constantDuration(e ast.Expr) (time.Duration, bool) {
	switch e := e.(type) {
	case *ast.BasicLit:
		n, err := strconv.ParseInt(e.Value, 0, 64)
		return time.Duration(n), err == nil
	case *ast.BinaryExpr:
		x, xOK := constantDuration(e.X)
		y, yOK := constantDuration(e.Y)
		return x * y, xOK && yOK && e.Op == token.MUL
	}
	unit, ok := map[string]time.Duration{"Millisecond": time.Millisecond, "Second": time.Second, "Minute": time.Minute}[timeMember(e)]
	return unit, ok
}
