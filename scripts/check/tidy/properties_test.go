package tidy

import "go/ast"

// checkPropertyCases keeps a property test from failing by chance in a plain go test.
func checkPropertyCases(t *sourceTree) (found []finding) {
	isFixed := map[string]bool{}
	for _, f := range t.goFiles {
		f.forEachCall(func(_, name string, _ *ast.CallExpr, within string) {
			if name == "FixPropertyCases" && within == "TestMain" {
				isFixed[f.dir] = true
			}
		})
	}

	for _, f := range t.goFiles {
		f.forEachImport(func(from string, at *ast.ImportSpec) {
			if from == "pgregory.net/rapid" && !isFixed[f.dir] {
				found = append(found, f.findingAt(at, "rapid chooses random cases; call testutil.FixPropertyCases in TestMain"))
			}
		})
	}
	return found
}
