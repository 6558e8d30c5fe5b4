package tidy

import (
	"go/ast"
	"regexp"
	"slices"
	"strings"
)

// matchingFunction has the functions of package strings and the methods of a Regexp that look into a text.
var matchingFunction = regexp.MustCompile(`^(Contains|HasPrefix|HasSuffix|Cut|Index|LastIndex|Match|Find)`)

// checkNoReasonMatching rejects production code that looks into the text of a reason or a note.
func checkNoReasonMatching(t *sourceTree) (found []finding) {
	parsesOrRewords := []string{"fsm/cause.go", "fsm/reason.go", "agent/api/reason_text.go"}
	for _, f := range t.goFiles {
		if f.test || isUnder(f.dir, "scripts") || slices.Contains(parsesOrRewords, f.path) {
			continue
		}
		ast.Inspect(f.ast, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok && f.matchesText(call) &&
				slices.ContainsFunc(call.Args, isReasonField) {
				found = append(found, f.findingAt(call, "decide by the code beside this text; see fsm.Cause"))
			}
			return true
		})
	}
	return found
}

func (f goFile) matchesText(call *ast.CallExpr) bool {
	s, ok := call.Fun.(*ast.SelectorExpr)
	if !ok || !matchingFunction.MatchString(s.Sel.Name) {
		return false
	}
	x, isName := s.X.(*ast.Ident)
	return isName && f.names[x.Name] == "strings" || strings.Contains(s.Sel.Name, "String")
}

func isReasonField(e ast.Expr) bool {
	s, ok := e.(*ast.SelectorExpr)
	return ok && (strings.HasSuffix(s.Sel.Name, "Reason") || strings.HasSuffix(s.Sel.Name, "Note"))
}
