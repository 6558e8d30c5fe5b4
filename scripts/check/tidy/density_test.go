package tidy

import (
	"go/ast"
	"go/token"
	"iter"
	"slices"
)

const (
	maxConditionTerms = 4
	maxAssignedValues = 2
)

// productionNodes yields every node outside test files and scripts/, each before its children.
func (t *sourceTree) productionNodes() iter.Seq2[goFile, ast.Node] {
	return func(yield func(goFile, ast.Node) bool) {
		for _, f := range t.goFiles {
			if f.test || isUnder(f.dir, "scripts") {
				continue
			}
			for n := range ast.Preorder(f.ast) {
				if !yield(f, n) {
					return
				}
			}
		}
	}
}

// condition is an expression of && and ||, taken apart through its brackets.
type condition struct {
	operators []*ast.BinaryExpr
	terms     []ast.Expr
}

func (c *condition) add(e ast.Expr) {
	operator, ok := logicalOperator(ast.Unparen(e))
	if !ok {
		c.terms = append(c.terms, e)
		return
	}
	c.operators = append(c.operators, operator)
	c.add(operator.X)
	c.add(operator.Y)
}

func logicalOperator(n ast.Node) (*ast.BinaryExpr, bool) {
	e, ok := n.(*ast.BinaryExpr)
	return e, ok && (e.Op == token.LAND || e.Op == token.LOR)
}

// listsComparisons reports whether it is like a.X == b.X && a.Y == b.Y, which reads well at any length.
func (c *condition) listsComparisons() bool {
	for _, operator := range c.operators {
		if operator.Op != c.operators[0].Op {
			return false
		}
	}
	return !slices.ContainsFunc(c.terms, func(term ast.Expr) bool {
		e, ok := term.(*ast.BinaryExpr)
		return !ok || (e.Op != token.EQL && e.Op != token.NEQ)
	})
}

func (c *condition) lacksBrackets() bool {
	for _, operator := range c.operators {
		for _, operand := range []ast.Expr{operator.X, operator.Y} {
			if inner, ok := logicalOperator(operand); ok && inner.Op != operator.Op {
				return true
			}
		}
	}
	return false
}

// checkConditions rejects long conditions, and those that rely on the precedence of && over ||.
func checkConditions(t *sourceTree) (found []finding) {
	seen := map[*ast.BinaryExpr]bool{}
	for f, n := range t.productionNodes() {
		root, ok := logicalOperator(n)
		if !ok || seen[root] {
			continue
		}
		var c condition
		c.add(root)
		for _, operator := range c.operators {
			seen[operator] = true
		}
		switch {
		case len(c.terms) > maxConditionTerms && !c.listsComparisons():
			found = append(found, f.findingAt(root, "a condition of five or more terms; name its parts, or return early"))
		case c.lacksBrackets():
			found = append(found, f.findingAt(root, "&& and || are mixed; name a part, or bracket it if there are three terms"))
		}
	}
	return found
}

// checkIfHeaders rejects a statement in an if header that the condition does not read.
func checkIfHeaders(t *sourceTree) (found []finding) {
	for f, n := range t.productionNodes() {
		s, ok := n.(*ast.IfStmt)
		if ok && s.Init != nil && !mentions(s.Cond, assignedNames(s.Init)) {
			found = append(found, f.findingAt(s, "the condition does not read this statement; give it a line of its own"))
		}
	}
	return found
}

// assignedNames returns the variables and fields that a statement assigns, whole or in part.
func assignedNames(s ast.Stmt) map[string]bool {
	names := map[string]bool{}
	switch s := s.(type) {
	case *ast.AssignStmt:
		for _, target := range s.Lhs {
			names[targetName(target)] = true
		}
	case *ast.IncDecStmt:
		names[targetName(s.X)] = true
	}
	return names
}

func targetName(target ast.Expr) string {
	switch e := target.(type) {
	case *ast.SelectorExpr:
		return e.Sel.Name
	case *ast.IndexExpr:
		return targetName(e.X)
	case *ast.StarExpr:
		return targetName(e.X)
	}
	return identName(target)
}

// checkAssignments rejects a statement in which the reader has to pair many names with their values.
func checkAssignments(t *sourceTree) (found []finding) {
	for f, n := range t.productionNodes() {
		var values []ast.Expr
		switch n := n.(type) {
		case *ast.AssignStmt:
			values = n.Rhs
		case *ast.ValueSpec:
			values = n.Values
		}
		if len(values) > maxAssignedValues && slices.ContainsFunc(values, isComputed) {
			found = append(found, f.findingAt(n, "three or more values are assigned at once; give each a line"))
		}
	}
	return found
}

func isComputed(e ast.Expr) bool {
	_, literal := e.(*ast.BasicLit)
	return !literal && !slices.Contains([]string{"nil", "true", "false"}, identName(e))
}
