package api

import (
	"fmt"
	"strings"
	"testing"

	"orch/agent/api/specfile"
)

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
