package cli

import (
	"maps"
	"os"
	"regexp"
	"testing"
)

func TestDashboardUsesTheSameDisplayNames(t *testing.T) {
	const path = "../ui/static/display_names.js"
	script, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for _, pair := range regexp.MustCompile(`\['(.+)', '(.+)'\]`).FindAllStringSubmatch(string(script), -1) {
		got[pair[1]] = pair[2]
	}
	if !maps.Equal(got, displayNames) {
		t.Errorf("%s has %v, want %v", path, got, displayNames)
	}
}
