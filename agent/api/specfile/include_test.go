package specfile

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

// writeFiles creates a directory with these files, and returns the path of a spec file in it.
func writeFiles(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return filepath.Join(dir, "f.yaml")
}

func TestFileSourcesAreIncluded(t *testing.T) {
	f := writeFiles(t, map[string]string{"default.conf": "server {}\r\n", "conf/key": "\xff\x00", "start.sh": "#!/bin/sh\n", "large": strings.Repeat("x", appspec.MaxFiles+1)})
	dir := filepath.Dir(f)
	if err := os.Chmod(filepath.Join(dir, "start.sh"), 0o755); err != nil {
		t.Fatal(err)
	}
	specs, err := Parse(f, []byte("name: web\nimage: x\nfiles:\n- {target: /a, source: default.conf}\n- target: /b\n  source: conf/key\n  secret: true\n- {target: /c, source: ./start.sh}\n- target: /d\n  content: |\n    one\n    two\n"))
	if err != nil {
		t.Fatal(err)
	}
	want := []appspec.File{
		{Target: "/a", Content: "server {}\r\n"}, {Target: "/b", Content: "/wA=", Encoding: appspec.Base64,
			Secret: true},
		{Target: "/c", Content: "#!/bin/sh\n", Executable: true}, {Target: "/d", Content: "one\ntwo\n"},
	}
	for i, f := range specs[0].Files {
		if f != want[i] {
			t.Errorf("%+v, want %+v", f, want[i])
		}
	}
	for typed, want := range map[string]string{
		"{target: /a, source: defualt.conf}":             "source: file " + dir + "/defualt.conf does not exist",
		"{target: /a, source: conf}":                     "is a directory",
		"{target: /a, source: /dev/null}":                "not a regular file",
		"{target: /a, source: large}":                    "49 KiB, and the files of a service are limited to 48 KiB in total",
		"{target: /a, source: [x]}":                      "files[0].source: expected a file name, got a list",
		"{target: /a, source: default.conf, content: x}": "cannot be combined with content",
		"{target: /a}":                                   "set either source",
		"{target: a, source: default.conf}":              "files[0].target: expected an absolute path",
		"{target: /a, sorce: default.conf}":              "set either source",
	} {
		_, err := Parse(f, []byte("name: web\nimage: x\nfiles:\n- "+typed+"\n"))
		if err == nil || !strings.Contains(err.Error(), want) || !strings.HasPrefix(err.Error(), f+":4: ") {
			t.Errorf("%s: %v, want %s", typed, err, want)
		}
	}
}

func TestFileSourcesKeepTheirByteOrderMark(t *testing.T) {
	for _, content := range []string{"\ufeffkey\r\n", "\xff\xfek\x00"} {
		f := writeFiles(t, map[string]string{"key": content})
		const spec = "name: web\nimage: x\nfiles: [{target: /a, source: key}, {target: /b, source: key, secret: true}]"
		specs, err := Parse(f, []byte(spec))
		if err != nil {
			t.Fatal(err)
		}
		want := appspec.FileOf("", []byte(content))
		for _, f := range specs[0].Files {
			if f.Content != want.Content || f.Encoding != want.Encoding {
				t.Errorf("content of %s = %q, want %q", f.Target, f.Content, want.Content)
			}
		}
	}
}

// The files have the quirks that users and their editors produce.
func TestEnvFiles(t *testing.T) {
	f := writeFiles(t, map[string]string{
		"app.env":   "\ufeff# ours\r\nexport A=1\r\nB = \"two words\" # why\r\nC='$x'\r\n\r\nD=${A}2\r\nE=\r\nF=a=b#c\r\nG=\"one\\ntwo\"\r\n",
		"other.env": "A=9\nH=8",
		"open.env":  "X=1\nPASSWORD=\"hunter2\n",
		"blank.env": "MY KEY=hunter2\n",
		"dollar":    "PASSWORD=hun$ter2\n", "bare": "PASSWORD\n", "default": "A=${TAG:-latest}\n", "utf16": "\xff\xfeA\x00=\x001\x00",
		"latin1":   "A=caf\xe9\n",
		"cr":       "A=1\rB=2\r",
		"cut":      "\xff\xfeA\x00=\x00\n\x00B\x00=\x001",
		"doubling": "A=hunter2\n" + strings.Repeat("A=$A$A\n", 60),
	})
	for typed, want := range map[string]map[string]string{
		"env_file: app.env": {"A": "1", "B": "two words", "C": "$x", "D": "12", "E": "", "F": "a=b#c", "G": "one\ntwo"},
		"env_file: [app.env, ./other.env]\nenv: {B: mine}\nsecret_env: {C: mine}": {"A": "9", "B": "mine", "D": "12", "E": "", "F": "a=b#c", "G": "one\ntwo", "H": "8"},
		"env:\nenv_file:\n- default": {"A": "latest"},
		"env_file: cr":               {"A": "1", "B": "2"},
		"env_file: utf16":            {"A": "1"},
	} {
		specs, err := Parse(f, []byte("name: web\nimage: x\n"+typed+"\n"))
		if err != nil || !maps.Equal(specs[0].Env, want) {
			t.Errorf("%s: %v, %v", typed, specs, err)
		}
	}
	for name, want := range map[string]string{
		"none.env": "does not exist", "open.env": "unterminated quoted value", "blank.env": "line 1: ", "dollar": "variable ter2 has no value", "bare": "variable PASSWORD has no value",
		"cut": "line 2 is damaged", "latin1": "UTF-8", "": "the file name is empty", "doubling": "cannot expand variable A: ",
	} {
		_, err := Parse(f, []byte("name: web\nimage: x\nenv_file: \""+name+"\"\n"))
		if err == nil || !strings.Contains(err.Error(), want) || !strings.HasPrefix(err.Error(), f+":3: env_file: ") || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v, want %s", name, err, want)
		}
	}
}

// page is either the name of a file or inline HTML.
func TestPageIsIncluded(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "down.html"), []byte("\ufeff<h1>Back at noon</h1>\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for page, want := range map[string]string{"down.html": "<h1>Back at noon</h1>\r\n", "<b>Soon</b>": "<b>Soon</b>", "gone.html": ""} {
		specs, err := Parse(filepath.Join(dir, "shop.yaml"), []byte("name: shop\nimage: x\npage: "+page+"\n"))
		if want == "" && (err == nil || !strings.Contains(err.Error(), "shop.yaml:3: page: ")) || want != "" && (err != nil || specs[0].Page != want) {
			t.Errorf("%s: %v, %v", page, specs, err)
		}
	}
}
