package compose

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// repeatf formats the numbers from 1 to n. The second argument is the number before.
func repeatf(n int, format string) string {
	var b strings.Builder
	for i := 1; i <= n; i++ {
		fmt.Fprintf(&b, format+"%.0[3]s", i, i-1, "")
	}
	return b.String()
}

const oneService = "services:\n  s0:\n    image: x\n"

// oversizedTexts are Compose files that exceed a limit, each with a part of its message.
func oversizedTexts() map[string][2]string {
	const entries, text = "more than 200000 entries", "more than 16 MiB of text"
	large := "x-0: &a\n  image: x\n  environment:\n" + repeatf(2000, "    V%[1]d: x\n")
	return map[string][2]string{
		"aliases of a text": {
			"x-0: &a " + strings.Repeat("x", 900_000) + "\n" + oneService + "    command: [" + strings.Repeat("*a,", 900) + "]", text},
		"aliases of a service": {large + "services:\n" + repeatf(900, "  s%[1]d: *a\n"), entries},
		"doubling merges": {
			"x-0: &a0 {A: b}\n" + repeatf(30, "x-%[1]d: &a%[1]d {<<: [*a%[2]d, *a%[2]d, *a%[2]d]}\n") + oneService, entries},
		"many aliases": {
			"x-0: &a x\nx-1: [" + strings.Repeat("*a,", 9000) + "]\n" + oneService, "more than 5000 aliases"},
		"deep mappings": {
			oneService + "    labels: " + strings.Repeat("{a: ", 9000) + strings.Repeat("}", 9000), "nested more than 32 deep"},
		"deep lists": {oneService + "    command: " + strings.Repeat("[", 20_000), "nested more than 32 deep"},
		"deep aliases": {
			"x-0: &a0 [x]\n" + repeatf(100, "x-%[1]d: &a%[1]d [*a%[2]d]\n") + oneService, "nested more than 32 deep"},
		"deep defaults": {oneService + "    user: " + deepDefaults, "more than 250 variables"},
		"long defaults": {
			oneService + "    user: " + strings.Repeat("${A:-}", 200) + strings.Repeat("x", 900_000), text},
		"deep extends": {
			oneService + repeatf(900, "  s%[1]d: {extends: s%[2]d}\n"), "extends is nested more than 32 deep"},
		"wide extends":  {large + "services:\n  s0: *a\n" + repeatf(900, "  s%[1]d: {extends: s0}\n"), entries},
		"many services": {oneService + repeatf(9000, "  s%[1]d: {image: x}\n"), "more than 1000 services"},
		"port ranges": {
			oneService + "    ports: [" + strings.Repeat("'1-${LAST:-65535}/tcp',", 100) + "]", "more than 50000 ports"},
		"many documents": {oneService + strings.Repeat("---\n{}\n", 9000), "more than 100 documents"},
		"many resets":    {oneService + "    labels:\n" + repeatf(9000, "      a%[1]d: !reset x\n"), entries},
	}
}

var deepDefaults = strings.Repeat("${A:-", 100_000) + strings.Repeat("}", 100_000)

func wantLimit(t *testing.T, files map[string]string, want string) {
	t.Helper()
	_, err := readFound(t, Input{}, files)
	if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "\n") {
		t.Errorf("error = %.500s, want only %q", text, want)
	}
	ReadOutline(nil) // other commands read the same files
}

func TestOversizedFileIsRefusedWhereverItIsNamed(t *testing.T) {
	for name, c := range oversizedTexts() {
		for place, files := range map[string]map[string]string{
			"main":     {"compose.yaml": c[0]},
			"override": {"compose.yaml": oneService, "compose.override.yaml": c[0]},
			"include":  {"compose.yaml": "x-file: &f a.yaml\ninclude: [*f]", "a.yaml": c[0]},
			"extends":  {"compose.yaml": "services: {a: {extends: {file: a.yaml, service: s900}}}", "a.yaml": c[0]},
		} {
			multipliesByServices := name == "many resets" || name == "wide extends"
			if place != "extends" || !multipliesByServices { // only one service of a base's file is used
				t.Run(name+"/"+place, func(t *testing.T) { wantLimit(t, files, c[1]) })
			}
		}
	}
}

func TestOversizedProjectIsRefused(t *testing.T) {
	const entries = "more than 200000 entries"
	variables := repeatf(5000, "V%[1]d=1\n")

	deep := map[string]string{"compose.yaml": "include: [1.yaml]"}
	doubling := map[string]string{"compose.yaml": "include: [1.yaml]", "26.yaml": oneService + "x-a: [" + strings.Repeat("a,", 5000) + "]"}
	for i := 1; i < 100; i++ {
		deep[fmt.Sprint(i, ".yaml")] = fmt.Sprintf("include: [%d.yaml]", i+1)
	}
	for i := 1; i <= 25; i++ {
		doubling[fmt.Sprint(i, ".yaml")] = fmt.Sprintf("include: [%d.yaml, {path: %[1]d.yaml, env_file: %[1]d.env}]", i+1)
		doubling[fmt.Sprint(i+1, ".env")] = fmt.Sprintf("V%d=1", i)
	}

	dependencies := oneService
	for i := 1; i < 60; i++ {
		dependencies += fmt.Sprintf("  s%d: {image: x, depends_on: [s%d], links: [s%d]}\n", i, i-1, max(0, i-2))
	}

	for name, c := range map[string]struct {
		files map[string]string
		want  string
	}{
		"deep includes":     {deep, "include is nested more than 32 deep"},
		"doubling includes": {doubling, entries},
		"dependencies":      {map[string]string{"compose.yaml": dependencies}, "more than 1000000 chains"},
		"large include": {
			map[string]string{"compose.yaml": "include: ['${A:-a}.yaml']", "a.yaml": strings.Repeat("#", 2<<20)},
			"longer than 1048576 bytes"},
		"env file in many services": {
			map[string]string{"compose.yaml": oneService + repeatf(300, "  s%[1]d: {image: x, env_file: e}\n"),
				"e": variables}, entries},
		"comments in many services": {
			map[string]string{"compose.yaml": oneService + repeatf(300, "  s%[1]d: {image: x, env_file: e}\n"),
				"e": strings.Repeat("#", 900_000)}, "more than 16 MiB"},
		"passed variable": {
			map[string]string{"compose.yaml": oneService + repeatf(300, "  s%[1]d: {image: x, environment: [A]}\n"),
				".env": "A='" + strings.Repeat("x", 200_000) + "'"}, "more than 16 MiB"},
		"large service": {
			map[string]string{"compose.yaml": oneService + "    command: [" + strings.Repeat("x", 900_000) + "]"},
			"a spec can have at most 64 KiB"},
		"defaults in .env": {
			map[string]string{"compose.yaml": oneService, ".env": "A=" + deepDefaults}, "more than 250 variables"},
		"defaults in env_file": {
			map[string]string{"compose.yaml": oneService + "    env_file: e", "e": "A=" + deepDefaults},
			"more than 250 variables"},
		"label_file": {map[string]string{"compose.yaml": oneService + "    label_file: e", "e": exponentialEnvFile()},
			"cannot expand variable A4"},
	} {
		t.Run(name, func(t *testing.T) { wantLimit(t, c.files, c.want) })
	}
}

func TestLargeConfigsAreRefusedByTheirSize(t *testing.T) {
	for size, want := range map[int64]string{
		100 << 20: "is larger than 64 MiB",
		60 << 20:  "services.s0.configs[4]: the configs and secrets of all services have more than 256 MiB",
	} {
		file := filepath.Join(t.TempDir(), "large")
		if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, size)); err != nil {
			t.Fatal(err)
		}

		uses := repeatf(100, "{source: c, target: /c%[1]d},")
		content := oneService + "    configs: [" + uses + "]\nconfigs: {c: {file: " + file + "}}"
		wantLimit(t, map[string]string{"compose.yaml": content}, want)
	}
}

func TestManyFaultsGiveAShortMessage(t *testing.T) {
	for name, content := range map[string]string{
		"required variables": oneService + "    environment:\n" + repeatf(9000, "      V%[1]d: ${V%[1]d:?}\n"),
		"unknown keys":       oneService + repeatf(9000, "    key%[1]d: 1\n"),
	} {
		_, err := readFound(t, Input{}, map[string]string{"compose.yaml": content})
		if text := fmt.Sprint(err); len(text) > 20_000 || !strings.Contains(text, "1: ") {
			t.Errorf("%s: the error has %d bytes: %.200s", name, len(text), text)
		}
	}
}

func TestLargeProjectIsWithinTheLimits(t *testing.T) {
	p := mustReadFound(t, Input{}, map[string]string{
		"compose.yaml": "include: [more.yaml]\nx-env: &env\n" + repeatf(40, "  V%[1]d: ${V%[1]d:-${W:-1}}\n") + oneService +
			repeatf(70, "  s%[1]d: {extends: {file: base.yaml, service: b7}, environment: {<<: *env}, env_file: e, depends_on: [s%[2]d]}\n"),
		"compose.override.yaml": "services:\n" + repeatf(70, "  s%[1]d: {ports: !reset []}\n"),
		"base.yaml":             "services:\n" + repeatf(50, "  b%[1]d: {image: x, ports: ['8000-8009']}\n"),
		"more.yaml":             "services: {media: {image: x, profiles: [media], ports: ['10000-12000:10000-12000/udp']}}",
		"e":                     repeatf(40, "E%[1]d=1\n"),
	})
	if len(p.Specs) != 71 {
		t.Errorf("%d services, want 71", len(p.Specs))
	}
}

func TestPortRangeOfAMediaServerMayBeRepeated(t *testing.T) {
	const ports = "ports: ['49152-65535:49152-65535/udp']"
	p := mustReadFound(t, Input{}, map[string]string{
		"compose.yaml":          oneService + "  turn: {extends: {file: base.yaml, service: turn}, profiles: [turn]}",
		"compose.override.yaml": "services: {turn: {" + ports + "}}",
		"base.yaml":             "services: {turn: {image: coturn, " + ports + "}}",
	})
	if len(p.Specs) != 1 {
		t.Errorf("%d services, want 1", len(p.Specs))
	}
}

func TestBuildsThatNeedEachOtherAreAddedOnce(t *testing.T) {
	content := "services:\n  s0: {build: {dockerfile_inline: FROM x}}\n" + repeatf(60,
		"  s%[1]d: {build: {dockerfile_inline: FROM x, additional_contexts: {a: 'service:s%[2]d', b: 'service:s%[2]d'}}}\n")
	if p := mustReadFound(t, Input{}, map[string]string{"compose.yaml": content}); len(p.Builds) != 61 {
		t.Errorf("%d builds, want 61", len(p.Builds))
	}
}
