package tidy

import (
	"go/ast"
	"go/token"
	"strconv"
)

// callee returns the import path and the name of a called function. A method has no import path.
func (f goFile) callee(call *ast.CallExpr) (pkg, name string) {
	if s, ok := call.Fun.(*ast.SelectorExpr); ok {
		return f.names[identName(s.X)], s.Sel.Name
	}
	return "", identName(call.Fun)
}

// identName returns the name of an identifier, and "" for any other node.
func identName(n ast.Node) string {
	if id, ok := n.(*ast.Ident); ok {
		return id.Name
	}
	return ""
}

func stringLiteral(n ast.Node) (text string, ok bool) {
	literal, ok := n.(*ast.BasicLit)
	if !ok || literal.Kind != token.STRING {
		return "", false
	}
	text, err := strconv.Unquote(literal.Value)
	return text, err == nil
}

// contains reports whether root or a node below it matches.
func contains(root ast.Node, matches func(ast.Node) bool) bool {
	for n := range ast.Preorder(root) {
		if matches(n) {
			return true
		}
	}
	return false
}

func containsCall(root ast.Node, matches func(*ast.CallExpr) bool) bool {
	return contains(root, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		return ok && matches(call)
	})
}

// mentions reports whether root has an identifier with one of the names.
func mentions(root ast.Node, names map[string]bool) bool {
	return contains(root, func(n ast.Node) bool {
		name := identName(n)
		return name != "" && name != "_" && names[name]
	})
}

// forEachAssignment visits the variables and constants that n itself assigns or declares with a value.
func forEachAssignment(n ast.Node, visit func(name string, value ast.Expr)) {
	switch n := n.(type) {
	case *ast.AssignStmt:
		for i, target := range n.Lhs {
			visit(identName(target), n.Rhs[min(i, len(n.Rhs)-1)])
		}
	case *ast.ValueSpec:
		for i, target := range n.Names {
			if len(n.Values) > 0 {
				visit(target.Name, n.Values[min(i, len(n.Values)-1)])
			}
		}
	}
}

// valuesOf returns everything that is assigned to a name below root.
func valuesOf(name string, root ast.Node) (values []ast.Expr) {
	for n := range ast.Preorder(root) {
		forEachAssignment(n, func(target string, value ast.Expr) {
			if target == name {
				values = append(values, value)
			}
		})
	}
	return values
}

// forEachFuncBody visits each function and function literal below root.
func forEachFuncBody(root ast.Node, visit func([]ast.Stmt)) {
	for n := range ast.Preorder(root) {
		switch n.(type) {
		case *ast.FuncDecl, *ast.FuncLit:
			visit(simpleStatements(n))
		}
	}
}

// simpleStatements returns a function's statements that are not blocks, loops or branches, at any
// depth and in source order. Those of a function literal are part of the statement that has it.
func simpleStatements(function ast.Node) (statements []ast.Stmt) {
	ast.Inspect(function, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt, *ast.DeclStmt, *ast.ExprStmt, *ast.DeferStmt, *ast.GoStmt, *ast.ReturnStmt:
			statements = append(statements, n.(ast.Stmt))
			return false
		case *ast.FuncLit:
			return n == function
		}
		return true
	})
	return statements
}
