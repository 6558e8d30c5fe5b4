package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/scripts/testutil"
)

// releasedStore uses a library that cannot be loaded, as a release does whose dependency was dropped.
const releasedStore = `package store
import "example.invalid/dropped"
var client dropped.Client
const Limit = 1
type Reader interface{ Read() }
func Open(name string) error { return nil }
`

const currentStore = `package store
const Limit = 1
type Reader interface{ Read() }
func Open(name string) error { return nil }
`

const itemType = `type Item struct{ Name string }
func (Item) Size() int { return 0 }
`

const shelfType = `type Shelf struct{ Items []Item }
func (*Shelf) First() Item { return Item{} }
`

func writeFile(t *testing.T, root, name, text string) {
	t.Helper()
	path := filepath.Join(root, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// newRepository returns a repository whose HEAD is the release, with a compatible working tree.
func newRepository(t *testing.T) string {
	t.Helper()
	root := t.TempDir()
	if _, err := runCommand(root, "git", "init"); err != nil {
		testutil.Missing(t, "needs git: %v", err)
	}
	writeFile(t, root, "go.mod", "module orch\n\ngo 1.26\n")
	writeFile(t, root, "store/store.go", releasedStore)
	writeFile(t, root, "other/other.go", "package other\n"+itemType+shelfType+"func Find(name string) *Item { return nil }\n")
	writeFile(t, root, "scripts/tool/tool.go", "package tool\nfunc Run() {}\n")
	writeFile(t, root, "store/internal/cache/cache.go", "package cache\nfunc Clear() {}\n")
	for _, args := range [][]string{
		{"add", "."},
		{"-c", "user.name=test", "-c", "user.email=test@example.invalid", "-c", "commit.gpgsign=false", "commit", "-m", "release"},
	} {
		if _, err := runCommand(root, "git", args...); err != nil {
			t.Fatal(err)
		}
	}
	writeFile(t, root, "store/store.go", currentStore)
	writeFile(t, root, "scripts/tool/tool.go", "package tool\n")
	writeFile(t, root, "store/internal/cache/cache.go", "package cache\n")
	return root
}

func TestOnlyIncompatibleChangesFail(t *testing.T) {
	root := newRepository(t)
	const removed = "HEAD ./store.Open: removed"
	for _, c := range []struct{ name, old, new, allowList, wantError string }{
		{name: "added name", old: "func Open", new: "func Close() {}\nfunc Open"},
		{name: "constant value", old: "= 1", new: "= 2"},
		{name: "constant type", old: "= 1", new: `= "1"`, wantError: "./store.Limit: changed"},
		{name: "removed name", old: "Open", new: "open", wantError: removed},
		{name: "changed signature", old: "name string", new: "id int", wantError: "./store.Open: changed"},
		{name: "interface method", old: "Read()", new: "Read(); Seek()", wantError: "./store.Reader.Seek: added"},
		{name: "removed package", old: "package store", new: "package main", wantError: "package orch/store: removed"},
		{name: "allowed change", old: "Open", new: "open", allowList: "# why\n" + removed + "\n"},
		{name: "unused exception", allowList: removed, wantError: "match no change"},
	} {
		t.Run(c.name, func(t *testing.T) {
			writeFile(t, root, "store/store.go", strings.Replace(currentStore, c.old, c.new, 1))
			err := checkReleases(root, []string{"HEAD"}, c.allowList, io.Discard)
			if (err != nil) != (c.wantError != "") || err != nil && !strings.Contains(err.Error(), c.wantError) {
				t.Errorf("error = %v, want %q", err, c.wantError)
			}
		})
	}
}

func TestMovedTypesAreCompared(t *testing.T) {
	root := newRepository(t)
	const forwarders = `package other
import "orch/moved"
type Item = moved.Item
func Find(key string) *moved.Item { return nil }
` + shelfType
	for _, c := range []struct{ name, old, new, wantError string }{
		{name: "only moved"},
		{name: "added field", old: "Name string", new: "Name, Owner string"},
		{name: "removed field", old: "Name string", new: "name string", wantError: "./other.Item: moved, and lost field Name"},
		{name: "not comparable", old: "Name string", new: "Name string; tags []string", wantError: "lost comparability"},
		{name: "changed method", old: "Size() int", new: "Size() int64", wantError: "lost method Size"},
		{name: "changed field that mentions it", old: "[]Item", new: "[]*Item", wantError: "./other.Shelf.Items: changed"},
		{name: "changed method that mentions it", old: "First()", new: "First(int)", wantError: "./other.(*Shelf).First: changed"},
		{name: "changed function", old: "key string", new: "key int", wantError: "./other.Find: changed"},
	} {
		t.Run(c.name, func(t *testing.T) {
			writeFile(t, root, "moved/moved.go", strings.Replace("package moved\n"+itemType, c.old, c.new, 1))
			writeFile(t, root, "other/other.go", strings.Replace(forwarders, c.old, c.new, 1))
			err := checkReleases(root, []string{"HEAD"}, "", io.Discard)
			if (err != nil) != (c.wantError != "") || err != nil && !strings.Contains(err.Error(), c.wantError) {
				t.Errorf("error = %v, want %q", err, c.wantError)
			}
		})
	}
}

func TestMissingReleaseIsReported(t *testing.T) {
	if err := checkReleases(newRepository(t), []string{"0000000"}, "", io.Discard); !errors.Is(err, errMissingRelease) {
		t.Errorf("error = %v, want errMissingRelease", err)
	}
}
