package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"orch/scripts/test/chaos"
)

// withoutPassed removes the cases that a file lists, so that the release check continues where it stopped.
func withoutPassed(cases []chaos.Case, file string) []chaos.Case {
	data, _ := os.ReadFile(file) // without the file, every case runs
	passed := strings.Fields(string(data))
	return slices.DeleteFunc(cases, func(c chaos.Case) bool { return slices.Contains(passed, c.Name) })
}

// addPassed adds a case to the file, if one is named.
func addPassed(file string, c chaos.Case) error {
	if file == "" {
		return nil
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, c.Name)
	return errors.Join(err, f.Close())
}
