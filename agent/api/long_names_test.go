package api

import (
	"fmt"
	"orch/agent/specfile"
	"strings"
	"testing"
)

func TestLongServiceNamesGetDistinctVolumeSuggestions(t *testing.T) {
	a, b := unusedVolumeName("customer-portal-database-eu", nil), unusedVolumeName("customer-portal-database-us", nil)
	if a == b || len(a) > 31 {
		t.Errorf("suggestions = %q and %q, want two of at most 31 characters", a, b)
	}
}

func TestSpecWithTooManyVariablesIsRefused(t *testing.T) {
	var file strings.Builder
	file.WriteString("name: app\nimage: x\nenv:\n")
	for i := range specfile.MaxEntries + 1 {
		fmt.Fprintf(&file, "  V%d: x\n", i)
	}
	const want = "app.yaml:4: env has 10001 entries; at most 10000"
	if _, err := specfile.Parse("app.yaml", []byte(file.String())); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
}
