package main

import (
	"errors"
	"slices"
	"testing"
	"time"

	"orch/agent/api"
	"orch/scripts/test/operator/report"
)

func at(second int) time.Time { return time.Date(2026, 1, 1, 0, 0, second, 0, time.UTC) }

func alive(role, node string, run uint64, from, to int) process {
	return process{Process: report.Process{Role: role, Node: node, Run: run, Started: at(from)}, seen: at(to)}
}

func TestLostRowsAreFound(t *testing.T) {
	before, after := report.Process{Started: at(0)}, report.Process{Started: at(40)}
	rows := []row{{1, at(5), before}, {2, at(15), before}, {12, at(45), after}}
	const announcement = "This restores volume red-data on n1 from its standby copy on n2, which is 10s old (2026-01-01 00:00:10).\n"
	restored := command{object: "red-db", output: announcement, end: at(30)}
	for name, c := range map[string]struct {
		file    string
		restore command
		want    []int64
	}{
		"all are there":                  {file: "<1><2><7><12>"},
		"one is torn":                    {file: "<1><2<12>", want: []int64{2}},
		"a restore drops one":            {file: "<1><12>", restore: restored},
		"a restore drops more":           {restore: restored, want: []int64{1, 12}},
		"an interrupted restore is late": {file: "<1>", restore: command{object: "red-db", output: announcement, end: at(30), code: 1}},
		"a restore has failed":           {file: "<1><12>", restore: command{object: "red-db", output: announcement + "no data were replaced", code: 1}, want: []int64{2}},
		"a restore is refused":           {file: "<1><12>", restore: command{object: "red-db", output: announcement + "so nothing was done", code: 1}, want: []int64{2}},
		"another project is restored":    {file: "<1><12>", restore: command{object: "blue-db", output: announcement, end: at(30)}, want: []int64{2}},
	} {
		_, lost := findLostRows(rows, c.file, announcedRestores([]*command{&c.restore}, "red", at(60)))
		if !slices.EqualFunc(lost, c.want, func(r row, number int64) bool { return r.number == number }) {
			t.Errorf("%s: lost = %v, want the rows %v", name, lost, c.want)
		}
	}
}

func TestRollbackWithDataExcusesOnlyWhatItSetsAside(t *testing.T) {
	old, restored := report.Process{Started: at(0)}, report.Process{Started: at(25)}
	rows := []row{{1, at(5), old}, {2, at(15), old}, {3, at(26), restored}}
	asked := command{object: "red", line: "orchctl -p red " + withData + "4" + wait}
	withoutData := command{object: "red", line: "orchctl -p red rollback --yes --to 4" + wait}
	for name, c := range map[string]struct {
		command command
		reason  string
		want    []int64
	}{
		"it has finished":           {asked, "", []int64{1, 3}},
		"it was given up":           {asked, "the data are unchanged", []int64{1, 2, 3}},
		"no data were asked for":    {withoutData, "", []int64{1, 2, 3}},
		"it was of another project": {command{object: "blue", line: asked.line}, "", []int64{1, 2, 3}},
	} {
		history := []api.DeploymentInfo{
			{Number: 7, To: 4, Volumes: []string{"red-data"}, Reason: c.reason,
				Checkpoint: &api.CheckpointInfo{At: at(20)}},
			{Number: 6, Checkpoint: &api.CheckpointInfo{At: at(18)}},
			{Number: 5, Checkpoint: &api.CheckpointInfo{At: at(10)}},
			{Number: 4, Checkpoint: &api.CheckpointInfo{At: at(1)}},
		}
		_, lost := findLostRows(rows, "", requestedDataRollbacks([]*command{&c.command}, "red", history))
		if !slices.EqualFunc(lost, c.want, func(r row, number int64) bool { return r.number == number }) {
			t.Errorf("%s: lost = %v, want the rows %v", name, lost, c.want)
		}
	}
}

func TestClaimOfAnUndoRestsOnItsWholeStep(t *testing.T) {
	first := &command{op: "apply-checkpoint", object: "red-db", start: at(10), end: at(20)}
	undo := &command{op: "rollback-data", object: "red", first: first, start: at(40), end: at(50), checked: at(51),
		undoneBy: relocations}
	for name, c := range map[string]struct {
		other command
		want  bool
	}{
		"its own rollback":          {command{op: "rollback-data", object: "red", first: first, end: at(30)}, false},
		"another step's rollback":   {command{op: "rollback-data", object: "red", end: at(30)}, true},
		"another project's":         {command{op: "rollback-data", object: "blue", end: at(30)}, false},
		"a restore in between":      {command{op: "restore", object: "red-db", end: at(30)}, true},
		"a restore before the step": {command{op: "restore", object: "red-db", end: at(5)}, false},
	} {
		if got := mayUndo(&c.other, undo); got != c.want {
			t.Errorf("mayUndo(%s) = %t, want %t", name, got, c.want)
		}
	}
}

func TestOpenedBackupMustHaveTheRowsOfItsTime(t *testing.T) {
	for file, valid := range map[string]bool{"<1><2>": true, "<1><2><5><": true, "<1><5>": false, "<1><2><6>": false} {
		if err := checkOpenedRows(file, []row{{number: 1}, {number: 2}}, 5); (err == nil) != valid {
			t.Errorf("checkOpenedRows(%q) = %v, want valid = %t", file, err, valid)
		}
	}
}

func TestTwoWritersAreFound(t *testing.T) {
	first, cutOff := alive("db", "n1", 0, 0, 20), []restore{{ended: at(15), cutOff: []string{"n1"}}}
	for name, c := range map[string]struct {
		second   process
		restores []restore
		want     int
	}{
		"one after the other":             {alive("db", "n2", 0, 21, 30), nil, 0},
		"at the same time":                {alive("db", "n2", 0, 10, 30), nil, 1},
		"in a restore":                    {alive("db", "n2", 0, 10, 30), []restore{{ended: at(15)}}, 1},
		"in a restore with a lost owner":  {alive("db", "n2", 0, 10, 30), cutOff, 0},
		"in such a restore, on that node": {alive("db", "n1", 0, 10, 30), cutOff, 1},
	} {
		compared, found := findOverlaps([]process{first, alive("job", "n1", 1, 5, 8), c.second}, at(1), c.restores)
		if compared != 1 || len(found) != c.want {
			t.Errorf("%s: %d comparisons found %q, want 1 and %d violations", name, compared, found, c.want)
		}
	}
}

func TestRepeatedRunIsFound(t *testing.T) {
	history := []process{alive("job", "n1", 4, 0, 3), alive("migrate", "n1", 5, 10, 13), alive("job", "n1", 5, 20, 23), alive("job", "n2", 4, 30, 33)}
	if runs, found := findRepeatedRuns(history, at(5)); runs != 2 || len(found) != 1 {
		t.Errorf("%d runs have the violations %q, want 2 runs and 1 violation", runs, found)
	}
}

func TestFalseClaimIsSkippedOnlyIfAnotherCommandMayHaveUndoneIt(t *testing.T) {
	claim := command{op: "move", object: "red-db", start: at(10), end: at(20), checked: at(21), disproof: errors.New("it has not moved"), undoneBy: relocations}
	for name, c := range map[string]struct {
		other   command
		skipped bool
	}{
		"an overlapping move":    {command{op: "move", object: "red-db", start: at(15), end: at(25)}, true},
		"an interrupted move":    {command{op: "move", object: "red-db", start: at(1), end: at(2), code: 1}, true},
		"an earlier drain":       {command{op: "drain", start: at(1), end: at(2)}, true},
		"an earlier move":        {command{op: "move", object: "red-db", start: at(1), end: at(2)}, false},
		"a later move":           {command{op: "move", object: "red-db", start: at(22), end: at(25)}, false},
		"a move of another":      {command{op: "move", object: "blue-db", start: at(15), end: at(25)}, false},
		"a command of no effect": {command{op: "backup", object: "red-db", start: at(15), end: at(25)}, false},
	} {
		_, skipped, violations := checkClaims([]*command{&claim, &c.other})
		if (len(skipped) == 1) != c.skipped || (len(violations) == 0) != c.skipped {
			t.Errorf("beside %s: %d skipped, violations %q, want skipped = %t", name, len(skipped), violations, c.skipped)
		}
	}
}
