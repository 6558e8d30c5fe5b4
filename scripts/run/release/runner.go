package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"time"
)

var errCodeChanged = errors.New("the code changed during the run; start it again")

// runner runs proofs one after another, because they would make each other miss deadlines.
type runner struct {
	options
	signals <-chan os.Signal
	out     io.Writer

	stopping   bool // a signal has arrived
	deb        string
	packageErr error
}

// runAll runs the proofs that have not passed, and updates their rows.
func (r *runner) runAll(rows []row) error {
	for i := range rows {
		row := &rows[i]
		if r.stopping || len(r.signals) > 0 {
			return nil
		}
		if row.Outcome == passed {
			continue
		}
		fmt.Fprintf(r.out, "%s %s: running, with its log in %s\n", clock(), row.name, row.logPath())
		if err := r.runAndRecord(row); err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
		fmt.Fprintf(r.out, "%s %s: %s\n", clock(), row.name, row.summary())
	}
	return nil
}

func clock() string { return time.Now().Format("15:04") }

func (r *runner) runAndRecord(row *row) error {
	if err := os.MkdirAll(filepath.Dir(row.logPath()), 0o755); err != nil {
		return err
	}
	// The log keeps earlier attempts, because a failure that does not recur is still worth reading.
	file, err := os.OpenFile(row.logPath(), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer file.Close()
	fmt.Fprintf(file, "==== %s, %s\n", row.name, time.Now().Format(time.DateTime))
	log := io.Writer(file)
	if r.direct {
		log = io.MultiWriter(file, r.out)
	}
	if r.direct || !row.recorded {
		if err := row.savePassedCases(nil); err != nil {
			return err
		}
	}
	earlierCases, earlier := row.passedCases(), row.result

	row.result = r.runProof(*row, log)
	row.Ended = time.Now()
	if len(earlierCases) > 0 {
		row.Duration += earlier.Duration
	}
	if row.recorded {
		if err := r.checkUnchanged(*row); err != nil {
			row.result = earlier
			return errors.Join(err, row.savePassedCases(earlierCases))
		}
	}
	fmt.Fprintf(file, "==== %s\n", row.summary())
	return row.saveResult()
}

// checkUnchanged keeps a result from being recorded for other code than the proof has built.
func (r *runner) checkUnchanged(row row) error {
	code, err := digestCode()
	if err != nil {
		return err
	}
	digest, err := digestInputs(code, row.inputs)
	if err == nil && digest != row.digest {
		return errCodeChanged
	}
	return err
}

func (r *runner) runProof(row row, log io.Writer) (res result) {
	for _, check := range row.needs {
		if err := check(); err != nil {
			return result{Outcome: skipped, Reason: err.Error()}
		}
	}
	var deb string
	var err error
	if row.usesPackage && !(r.direct && row.reusesLab) {
		deb, err = r.buildPackage(log)
	}
	start := time.Now()
	switch {
	case err != nil:
		res = result{Outcome: failed, Reason: err.Error()}
	case row.command != nil:
		res = r.runCommand(row, deb, log)
	default:
		res = r.runTests(row, deb, log)
	}
	if r.stopping { // the proof may have left out its remaining steps, whatever it reports
		res = result{Outcome: interrupted}
	}
	res.Duration = time.Since(start)
	return res
}

// buildPackage builds the package for this machine when the first proof needs it.
func (r *runner) buildPackage(log io.Writer) (string, error) {
	if r.deb != "" || r.packageErr != nil {
		return r.deb, r.packageErr
	}
	err := r.execute([]string{"make", "-s", "package", "ARCHS=" + runtime.GOARCH}, nil, log)
	found, _ := filepath.Glob("dist/orch_*_" + runtime.GOARCH + ".deb") // the pattern is valid
	switch {
	case err != nil:
		r.packageErr = fmt.Errorf("make package: %w", err)
	case len(found) != 1:
		r.packageErr = fmt.Errorf("dist has %d packages for %s, expected one", len(found), runtime.GOARCH)
	default:
		r.deb, r.packageErr = filepath.Abs(found[0])
	}
	return r.deb, r.packageErr
}

func (r *runner) runCommand(row row, deb string, log io.Writer) result {
	values := map[string]string{"CASE": r.cases, "SEED": r.seed, "PROFILE": r.profile, "PACKAGE": deb}
	if row.recorded {
		values["PASSED"] = row.casesPath()
	}
	var args []string
	for _, arg := range row.command {
		args = append(args, os.Expand(arg, func(name string) string { return values[name] }))
	}
	if err := r.execute(args, row.env, log); err != nil {
		return result{Outcome: failed, Reason: err.Error()}
	}
	return result{Outcome: passed}
}
