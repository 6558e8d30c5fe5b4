package specfile

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOversizedSpecFileIsRefused(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"large":    "#" + strings.Repeat("x", 40_000),
		"defaults": "A=" + strings.Repeat("${A:-", 7000) + strings.Repeat("}", 7000),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	const spec, text = "name: a\nimage: x\n", "more than 16 MiB of text"
	for name, c := range map[string][2]string{
		"depth":        {spec + "env: " + strings.Repeat("{a: ", 9000) + strings.Repeat("}", 9000), "nested more than 32 deep"},
		"services":     {strings.Repeat(spec+"---\n", 9000), "more than 1000 services"},
		"env files":    {spec + "env_file: [" + strings.Repeat("large,", 5000) + "]", text},
		"sources":      {spec + "files: [" + strings.Repeat("{source: large},", 5000) + "]", text},
		"defaults":     {spec + "env_file: defaults", "more than 250 variables"},
		"many faults":  {spec + "command: [" + strings.Repeat("[],", 9000) + "]", " more"},
		"a long fault": {spec + "env_file: " + strings.Repeat("x", 900_000), "…"},
	} {
		_, err := Parse(filepath.Join(dir, "spec.yaml"), []byte(c[0]))
		if got := fmt.Sprint(err); !strings.Contains(got, c[1]) || len(got) > 20_000 {
			t.Errorf("%s: the error has %d bytes: %.300s; want a short one with %q", name, len(got), got, c[1])
		}
	}
}
