package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// report is the output of one 'go test -json'.
type report struct {
	stage  string
	events []testEvent
}

// testEvent is a line of a report.
type testEvent struct {
	Action, Package, Test string
	Elapsed               float64 // seconds
	Key, Value            string  // of an attribute
}

// readReports reads the files STAGE.*.jsonl of a directory.
func readReports(dir string) (reports []report, err error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.jsonl"))
	if err != nil {
		return nil, err
	}

	for _, path := range paths {
		events, err := readEvents(path)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", path, err)
		}
		stage, _, _ := strings.Cut(filepath.Base(path), ".")
		reports = append(reports, report{stage, events})
	}
	return reports, nil
}

func readEvents(path string) (events []testEvent, err error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	for decoder := json.NewDecoder(file); decoder.More(); {
		var e testEvent
		if err := decoder.Decode(&e); err != nil {
			return nil, err
		}
		events = append(events, e)
	}
	return events, nil
}
