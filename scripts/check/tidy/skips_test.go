package tidy

import (
	"go/ast"
	"go/types"
	"regexp"
	"slices"
)

// skipMethodRE recognizes a testing.TB by its usual names.
var skipMethodRE = regexp.MustCompile(`\b(t|b|f|tb)\.Skip(f|Now)?$`)

// filesThatSkip have the helpers that decide whether a skip is acceptable.
var filesThatSkip = []string{"scripts/testkit/testutil/skips.go", "scripts/testkit/testutil/tiers.go", "scripts/testkit/testutil/proof.go"}

// checkSkips keeps a test from passing in CI only because it has not run.
func checkSkips(t *sourceTree) (found []finding) {
	for _, f := range t.goFiles {
		isTestCode := f.test || isUnder(f.dir, "scripts")
		if !isTestCode || slices.Contains(filesThatSkip, f.path) {
			continue
		}

		for n := range ast.Preorder(f.ast) {
			method, ok := n.(*ast.SelectorExpr)
			if ok && skipMethodRE.MatchString(types.ExprString(method)) {
				found = append(found, f.findingAt(method,
					"CI would not notice this skip; call testutil.Missing or testutil.NotApplicable"))
			}
		}
	}
	return found
}
