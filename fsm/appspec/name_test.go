package appspec

import (
	"strings"
	"testing"
)

func TestAliasesAreValidated(t *testing.T) {
	for alias, valid := range map[string]bool{
		"my_db": true, "db.internal": true, "_x": true,
		"DB": false, "a..b": false, "a.": false, "localhost": false, "db.orch": false, strings.Repeat("a", 64): false,
	} {
		spec := Spec{Name: "db", Image: "x", Private: true, Aliases: []string{alias}}.WithDefaults()
		if err := spec.Validate(); (err == nil) != valid {
			t.Errorf("alias %q: error = %v, want valid = %t", alias, err, valid)
		}
	}
}
