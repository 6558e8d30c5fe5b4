package compose

import (
	"fmt"
	"maps"
	"os"
	"reflect"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"
)

func inUTF16(text string) string {
	return string(mustRead(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().Bytes([]byte(text))))
}

func TestReferencedFilesMayBeUTF16(t *testing.T) {
	clean := map[string]string{
		"compose.yaml": "name: demo\ninclude:\n- a/compose.yaml\n- path: b/compose.yaml\n" +
			"- {path: c/compose.yaml, env_file: [one.env, two.env]}\n" +
			"services:\n  web: {extends: {file: base.yaml, service: base}, label_file: web.labels}\n",
		"base.yaml":      "services:\n  base: {image: base, env_file: base.env}\n",
		"a/compose.yaml": "services:\n  a: {image: 'a:${TAG}'}\n",
		"b/compose.yaml": "services:\n  b: {image: 'b:${TAG}', env_file: .env}\n",
		"c/compose.yaml": "services:\n  c: {image: 'c:${TAG}'}\n",
		"a/.env":         "TAG=1\n", "b/.env": "TAG=2\n", "one.env": "MAJOR=3\n", "two.env": "TAG=${MAJOR}.4\n",
		"base.env": "A=é\n", "web.labels": "team=é\n",
	}
	want := mustReadFound(t, Input{}, clean)
	if image := findSpec(t, want, "c").Image; image != "c:3.4" {
		t.Fatalf("image = %s, want c:3.4", image)
	}

	saved := map[string]string{}
	for name, text := range clean {
		saved[name] = inUTF16(strings.ReplaceAll(text, "\n", "\r\n"))
	}
	temporary := t.TempDir()
	t.Setenv("TMPDIR", temporary)
	if got := mustReadFound(t, Input{}, saved); !reflect.DeepEqual(got.Specs, want.Specs) {
		t.Errorf("specs = %+v, want %+v", got.Specs, want.Specs)
	}
	if left, err := os.ReadDir(temporary); err != nil || len(left) > 0 {
		t.Errorf("temporary files = %v, %v; want none", left, err)
	}
}

func TestFaultsOfCopiedEnvFilesNameOriginal(t *testing.T) {
	project := map[string]string{
		"compose.yaml":     "name: demo\ninclude: [a/compose.yaml]\n",
		"a/compose.yaml":   "services:\n  a: {image: a}\ninclude: [b/compose.yaml]\n",
		"a/b/compose.yaml": "services:\n  b: {image: b}\n",
	}
	for _, c := range []struct{ file, text, want string }{
		{"a/.env", "A=1\nB!=2\n", "a/.env: "},
		{"a/.env", "A=x\n" + strings.Repeat("A=$A$A\n", 60), "a/.env: cannot expand variable A"},
		{"a/b/.env", "A=1\n", "a/compose.yaml:3: a nested include cannot read a/b/.env: save that file as UTF-8"},
	} {
		files := maps.Clone(project)
		files[c.file] = inUTF16(c.text)
		if _, err := readFound(t, Input{}, files); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: error = %v, want %q", c.file, err, c.want)
		}
	}
}
