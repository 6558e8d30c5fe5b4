package specfile

import (
	"fmt"
	"strings"
	"testing"
)

func TestDependsOnAsListOrMapping(t *testing.T) {
	for value, want := range map[string]string{
		"[db, cache]":   "map[cache:started db:started]",
		"{db: healthy}": "map[db:healthy]",
		"[]":            "map[]",
		"[db, db]":      "f:3: depends_on.db",
		"[{db: 1}]":     "f:3: depends_on",
		"{db: up}":      `f:3: depends_on.db: expected "started"`,
	} {
		specs, err := Parse("f", []byte("name: web\nimage: web\ndepends_on: "+value+"\n"))
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(specs[0].DependsOn)
		}
		if !strings.Contains(got, want) {
			t.Errorf("depends_on: %s = %s, want %s", value, got, want)
		}
	}
}

func TestRunOnceIsWrittenWithoutItsDefaults(t *testing.T) {
	const file = "name: job\nimage: job\nrun_once: true\nrestart: on-failure:2\n"
	specs, err := Parse("f", []byte(file))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Marshal(specs[0]); err != nil || string(got) != file {
		t.Errorf("Marshal = %q, %v; want %q", got, err, file)
	}
}
