package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"
)

// recordDir has a directory for each digest, with the results and logs for that code. Git ignores it.
const recordDir = "artifacts/release"

// outcome is empty for a proof that has not run.
type outcome string

const (
	passed      outcome = "passed"
	failed      outcome = "failed"
	skipped     outcome = "skipped"
	interrupted outcome = "interrupted"
)

type result struct {
	Outcome  outcome       `json:"outcome"`
	Reason   string        `json:"reason,omitempty"`
	Duration time.Duration `json:"duration"`
	Ended    time.Time     `json:"ended"`
}

// row is a proof with its result for the current code.
type row struct {
	proof
	result
	digest   string // of the production code and the proof's inputs
	recorded bool   // false if this run does not count as the whole proof
}

// loadRow returns a proof with its recorded result, unless this run ignores that result.
func loadRow(p proof, code string, o options) (r row, err error) {
	r = row{proof: p, recorded: o.cases+o.profile+o.cuts == "" && !(o.direct && p.reusesLab)}
	if r.digest, err = digestInputs(code, p.inputs); err != nil {
		return r, err
	}
	if r.recorded && !o.direct {
		r.result = r.readResult()
	}
	return r, nil
}

func (r row) path(extension string) string {
	if !r.recorded {
		extension = ".partial" + extension
	}
	return filepath.Join(recordDir, r.digest, r.name+extension)
}

func (r row) logPath() string    { return r.path(".log") }
func (r row) resultPath() string { return r.path(".json") }
func (r row) casesPath() string  { return r.path(".cases") }

// readResult treats a missing or damaged record as a proof that has not run.
func (r row) readResult() (saved result) {
	data, err := os.ReadFile(r.resultPath())
	if err != nil || json.Unmarshal(data, &saved) != nil {
		return result{}
	}
	return saved
}

// saveResult replaces an earlier pass only by another verdict.
func (r row) saveResult() error {
	hasVerdict := r.Outcome == passed || r.Outcome == failed
	if !r.recorded || !hasVerdict && r.readResult().Outcome == passed {
		return nil
	}
	data, err := json.Marshal(r.result)
	if err != nil {
		return err
	}
	return os.WriteFile(r.resultPath(), data, 0o644)
}

// passedCases returns the cases that need not be repeated.
func (r row) passedCases() []string {
	data, _ := os.ReadFile(r.casesPath()) // without the file, every case runs
	return strings.Fields(string(data))
}

func (r row) savePassedCases(names []string) error {
	if len(names) > 0 {
		return os.WriteFile(r.casesPath(), []byte(strings.Join(names, "\n")+"\n"), 0o644)
	}
	if err := os.Remove(r.casesPath()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// summary is the outcome with its details.
func (r row) summary() string {
	text := cmp.Or(string(r.Outcome), "not run")
	if r.Reason != "" {
		text += ": " + r.Reason
	}
	if !r.recorded {
		return text + " (not recorded)"
	}
	if n := len(r.passedCases()); n > 0 && r.Outcome != passed {
		text += fmt.Sprintf(" (cases passed: %d)", n)
	}
	return text
}

func printTable(out io.Writer, rows []row) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "PROOF\tRESULT\tDURATION\tWHEN\tLOG")
	for _, r := range rows {
		duration, when, log := "-", "-", "-"
		if r.Outcome != "" {
			duration, when = r.Duration.Round(time.Second).String(), r.Ended.Local().Format("2006-01-02 15:04")
			log = r.logPath()
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", r.name, r.summary(), duration, when, log)
	}
	return w.Flush()
}
