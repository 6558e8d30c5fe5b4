package runner

import (
	"strings"
	"testing"
)

func TestHintsMatchRealProgramOutput(t *testing.T) {
	for output, want := range map[string]string{
		"starting\n2026/12/21 20:00:00 [emerg] 1#1: mkdir() \"/var/cache/nginx/client_temp\" failed (30: Read-only file system)\n": "tmpfs: [/var/cache/nginx]",
		"OSError: [Errno 30] Read-only file system: '/app/data/x.db'\n":                                                            "tmpfs: [/app/data]",
		"Error: EROFS: read-only file system, open '/state'\n":                                                                     "add the directory to tmpfs",
		"nginx: [emerg] chown(\"/var/cache/nginx/client_temp\", 101) failed (1: Operation not permitted)":                          "capabilities: [default]",
		"failed switching to \"redis\": operation not permitted":                                                                   "capabilities: [default]",
		"panic: secret=hunter2": "",
		"":                      "",
	} {
		if got := hintFromLog(output, strings.Clone); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("hintFromLog(%q) = %q, want %q", output, got, want)
		}
	}
}

func FuzzHintFromLog(f *testing.F) {
	f.Add("x\nmkdir \"/a/b\": read-only file system")
	f.Fuzz(func(t *testing.T, output string) {
		if got := hintFromLog(output, strings.Clone); len(got) > 250 || strings.ContainsAny(got, "\n\x00") {
			t.Errorf("hint = %q, want one short line", got)
		}
	})
}
