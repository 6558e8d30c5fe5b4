package compose

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/agent/api/specfile"
)

func manyVariables(n int, format string) []byte {
	var b strings.Builder
	b.WriteString("services:\n  app:\n    image: app:1\n    environment:\n")
	for i := range n {
		fmt.Fprintf(&b, "      "+format+"\n", i)
	}
	return []byte(b.String())
}

func TestTooManyVariablesAreRejected(t *testing.T) {
	envFile := filepath.Join(t.TempDir(), "many.env")
	_, variables, _ := strings.Cut(string(manyVariables(specfile.MaxEntries+1, "V%d=x")), "environment:\n")
	if err := os.WriteFile(envFile, []byte(variables), 0o600); err != nil {
		t.Fatal(err)
	}
	for want, content := range map[string][]byte{
		"compose.yaml:5: environment has 50000 entries; at most 10000":     manyVariables(50_000, "V%d: x"),
		"compose.yaml:5: environment has 10001 entries; at most 10000":     manyVariables(10_001, "- V%d=x"),
		"compose.yaml:1: services.app: has 10001 variables; at most 10000": []byte("services: {app: {image: 'app:1', env_file: " + envFile + "}}"),
	} {
		if _, err := Read(t.Context(), "compose.yaml", content, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

func BenchmarkReadManyVariables(b *testing.B) {
	for form, format := range map[string]string{"mapping": "V%d: x", "list": "- V%d=x", "unset": "V%[1]d: $U%[1]d"} {
		for _, n := range []int{1000, 4000, 8000} {
			b.Run(fmt.Sprint(form, n), func(b *testing.B) {
				content := manyVariables(n, format)
				for b.Loop() {
					if _, err := Read(b.Context(), "compose.yaml", content, nil); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
