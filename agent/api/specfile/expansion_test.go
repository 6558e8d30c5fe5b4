package specfile

import (
	"strings"
	"testing"
)

// FuzzParseEnvFile checks that no value outgrows the file by more than the limit.
func FuzzParseEnvFile(f *testing.F) {
	f.Add("A=1\nB=${A:-x}$A\nC='$A'\n")
	f.Add("A=x\n" + strings.Repeat("A=$A$A\n", 60))
	f.Add("A=x\n" + strings.Repeat("A=\"${B:-$A}${A:+$A}\"\n", 60))
	f.Fuzz(func(t *testing.T, content string) {
		values, _ := parseEnvFile([]byte(content), &Expansion{})
		for name, value := range values {
			if len(value) > len(content)+MaxSize {
				t.Errorf("%s has %d bytes, from a file of %d", name, len(value), len(content))
			}
		}
	})
}
