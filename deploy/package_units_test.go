package deploy_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A unit is named in up to five places. If one is missed, only an upgraded or uninstalled machine
// may show it.
func TestEveryUnitIsPackaged(t *testing.T) {
	expect := func(file, linePrefix, unit string) {
		t.Helper()
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !regexp.MustCompile(`(?m)^\s*` + linePrefix + `.*\b` + regexp.QuoteMeta(unit)).Match(text) {
			t.Errorf("%s has no line %q that names %s", file, linePrefix, unit)
		}
	}
	files, err := filepath.Glob("package/*")
	if len(files) == 0 {
		t.Fatalf("found no units: %v", err)
	}
	for _, file := range files {
		unit := filepath.Base(file)
		if ext := filepath.Ext(unit); ext == ".sh" || ext == ".yaml" {
			continue
		}
		expect("../scripts/install", "", unit)
		expect("package/nfpm.yaml", "- {src:", unit)
		if helper, ok := strings.CutSuffix(unit, "@.service"); ok {
			expect("package/orchd.service", "Wants=", helper+".socket")
			expect("package/postinstall.sh", "systemctl start", helper+".socket")
			expect("package/preremove.sh", "systemctl stop", helper+".socket")
			expect("package/preremove.sh", "systemctl stop", helper+"@*.service")
		}
	}
}
