package compose

import (
	"fmt"
	"strings"
	"testing"
)

// exponentialEnvFile defines A0 to A20, each ten times as long as the one before.
func exponentialEnvFile() string {
	text := "A0=hunter2hunter2\n"
	for i := range 20 {
		text += fmt.Sprintf("A%d=%s\n", i+1, strings.Repeat(fmt.Sprintf("${A%d}", i), 10))
	}
	return text
}

func TestExpansionHasALimit(t *testing.T) {
	const (
		plain    = "services: {a: {image: x}}\n"
		perFile  = ": variables may insert at most 1 MiB into one env file"
		perValue = ": variables may insert at most 128 KiB into one value"
	)
	large, repeated := "BIG="+strings.Repeat("hunter2"+strings.Repeat("x", 90)+" ", 1000), strings.Repeat("$BIG", 10_000)
	manyServices := "services:\n"
	for i := range 40 {
		manyServices += fmt.Sprintf("  s%d: {image: x, env_file: a.env}\n", i)
	}
	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		".env": {map[string]string{"compose.yaml": plain, ".env": exponentialEnvFile()},
			".env: cannot expand variable A4" + perFile},
		"env_file": {map[string]string{"compose.yaml": "services: {a: {image: x, env_file: a.env}}",
			"a.env": exponentialEnvFile()}, "a.env: cannot expand variable A4" + perFile},
		"value": {map[string]string{"compose.yaml": "services:\n  a: {image: x, user: " + repeated + "}", ".env": large},
			"compose.yaml:2: services.a.user: cannot expand variable BIG" + perValue},
		"name": {map[string]string{"compose.yaml": plain + "name: " + repeated, ".env": large},
			"compose.yaml:2: name: cannot expand variable BIG" + perValue},
		// Each value is also split into shell words, which is slow. That ends at the semicolon.
		"many values": {map[string]string{"compose.yaml": plain + "x-all: [" + strings.Repeat("a;$BIG,", 400) + "]",
			".env": large}, "cannot expand variable BIG: variables may insert at most 32 MiB into one project"},
		"many env files": {map[string]string{"compose.yaml": manyServices, ".env": large,
			"a.env": "A=" + repeated[:10*len("$BIG")]},
			"a.env: cannot expand variable BIG: variables may insert at most 32 MiB"},
		".env of an included project": {map[string]string{"compose.yaml": "include: [sub/compose.yaml]",
			"sub/compose.yaml": plain, "sub/.env": exponentialEnvFile()},
			"sub/.env: cannot expand variable A4" + perFile},
		"env_file of a nested include": {map[string]string{"compose.yaml": "include: [sub/compose.yaml]",
			"sub/.env": "NEXT=b", "sub/compose.yaml": "include: [{path: $NEXT.yaml, env_file: $NEXT.env}]",
			"sub/b.yaml": plain, "sub/b.env": exponentialEnvFile()},
			"sub/b.env: cannot expand variable A4" + perFile},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := readFound(t, Input{}, c.files)
			text := fmt.Sprint(err)
			if !strings.Contains(text, c.want) || strings.Contains(text, "\n") || strings.Contains(text, "hunter2") {
				t.Errorf("error = %.500s, want only %q", text, c.want)
			}
			if o := ReadOutline(nil); len(o.Project) > 100 {
				t.Errorf("the outline has a project name of %d bytes", len(o.Project))
			}
		})
	}
}

func TestParseEnvFileLimitsExpansion(t *testing.T) {
	_, err := ParseEnvFile(File{"prod.env", []byte(exponentialEnvFile())})
	if want := "prod.env: cannot expand variable A4:"; !strings.HasPrefix(fmt.Sprint(err), want) {
		t.Errorf("error = %.500v, want %q", err, want)
	}
	values, err := ParseEnvFile(File{"prod.env", []byte(strings.Split(exponentialEnvFile(), "A5=")[0])})
	if len(values["A4"]) != 140_000 || err != nil {
		t.Errorf("within the limit: A4 has %d bytes, %v; want 140000", len(values["A4"]), err)
	}
}
