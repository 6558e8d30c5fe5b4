package fsm

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"orch/fsm/appspec"
)

func causeSamples() map[string]Command {
	row := Row{Service: "web", Number: 1, Generation: 2, Seen: 7}
	return map[string]Command{
		"10-set-status-level-19-code":        SetStatus{Row: row, Reason: "not healthy yet: refused", Code: CauseSlowStart},
		"11-relaunch-level-19-code":          Relaunch{Row: row, Node: "n2", Port: 8000, Reason: "node n1 is down", Code: CauseNodeFault},
		"12-back-off-level-19-code":          BackOff{Row: row, RetryAt: 9, Reason: "exit code 1", Code: CauseOther},
		"16-observe-level-19-code":           Observe{Node: "n1", Service: "web", Phase: Stopped, Reason: "killed", Code: CauseOutOfMemory},
		"18-note-level-19-code":              Note{ID: "x", What: "died", Reason: "killed", Code: CauseOutOfMemory},
		"22-end-rollout-level-19-code":       EndRollout{Service: "web", Outcome: Good, Reason: "healthy", Code: CauseTooFewRequests},
		"26-end-task-level-19-code":          EndTask{Service: "web", Node: "n1", Reason: "killed", Code: CauseOutOfMemory},
		"94-end-job-level-19-code":           EndJob{Service: "web", Job: "mail", Reason: "killed", Code: CauseOutOfMemory},
		"132-end-verification-level-19-code": EndVerification{Key: "db", Reason: "killed", Code: CauseOutOfMemory},
		"106-abort-standby-level-19-code":    AbortStandby{ID: 5, Reason: "restarted", Code: CauseCopyInterrupted},
		"192-stop-reboot-level-19-code":      StopReboot{Reason: RebootCanceled, Code: CauseRequested},
	}
}

func causeSnapshot() *State {
	spec := appspec.Spec{Name: "web", Image: "web:1"}.WithDefaults()
	return &State{
		Level: DeploymentLevel, Applied: 9, Nodes: []Node{{ID: "n1", Status: NodeAlive}},
		Services: []Service{{Name: "web", Spec: spec, Revisions: []Revision{
			{Number: 1, Build: 1, Spec: spec, Outcome: Good, Reason: "healthy", Code: CauseTooFewRequests},
		}}},
		Containers: []Container{{Service: "web", Number: 1, Generation: 1, Node: "n1", Port: 8000, Build: 1,
			Desired: Running, Observed: Stopped, Reason: "killed", Code: CauseOutOfMemory}},
		Events: []Event{
			{Index: 7, Kind: "job-failed", Service: "web", Reason: "mail: exit code 1", Code: CauseOther, Job: "mail"},
			{Index: 8, Kind: "standby-failed", Reason: "db: restarted", Code: CauseCopyInterrupted, Volume: "db"},
		},
		Backups: []BackupRecord{{Key: "db",
			CopyFailure: BackupFailure{At: 1, Count: 1, Reason: "restarted", Code: CauseCopyInterrupted}}},
	}
}

func TestParseCause(t *testing.T) {
	const backOff = "; relaunches so far: 2, next in 2s"
	for _, tt := range []struct {
		source, text string
		want         Cause
	}{
		{TextOfRow, "", Cause{}},
		{TextOfRow, "exit code 1: can not run on n1", Cause{Code: CauseOther}},
		{TextOfRow, "can not run on n1: out of memory" + backOff, Cause{Code: CauseCannotRun}},
		{TextOfRow, "cannot run on n1: no image", Cause{Code: CauseOther}},
		{TextOfRow, "the container engine does not answer: refused", Cause{Code: CauseNoEngine}},
		{TextOfRow, "on n1 the container engine does not answer: refused", Cause{Code: CauseNodeFault}},
		{TextOfRow, "not healthy yet: refused", Cause{Code: CauseSlowStart}},
		{TextOfRow, "stopped accepting connections: refused", Cause{Code: CauseClosedPort}},
		{TextOfRow, "exit code 137: out of memory" + backOff, Cause{Code: CauseOutOfMemory}},
		{TextOfRow, "stopped as requested", Cause{Code: CauseRequested}},
		{TextOfRevision, "2 of 2" + ReasonTooFewRequests, Cause{Code: CauseTooFewRequests}},
		{TextOfCopy, "volume db is being restored", Cause{Code: CauseCopyInterrupted}},
		{"relaunched", "port 8000 generation 2: node n1 has not started it within 1m", Cause{Code: CauseNodeFault}},
		{"died", "generation 1: exit code 137: out of memory", Cause{Code: CauseOutOfMemory}},
		{"rolled-back", "from revision 2 to 1: out of memory", Cause{Code: CauseOther}},
		{"reboot-stopped", "it was canceled by a recovery", Cause{Code: CauseRequested}},
		{"job-failed", "mail: exit code 1: oops", Cause{Code: CauseOther, Job: "mail"}},
		{"standby-failed", "db.1: container c ran during the copy", Cause{Code: CauseCopyInterrupted, Volume: "db.1"}},
		{"verify-failed", "db: exit code 1", Cause{Code: CauseOther, Volume: "db"}},
		{"backup-requested", "db", Cause{Code: CauseRequested, Volume: "db"}},
		{"backup-failed", "volume db: no space", Cause{Code: CauseOther, Volume: "db"}},
		{"backup-failed", "the export: no space", Cause{Code: CauseOther}},
	} {
		if got := ParseCause(tt.source, tt.text); got != tt.want {
			t.Errorf("ParseCause(%q, %q) = %+v, want %+v", tt.source, tt.text, got, tt.want)
		}
	}
}

// Older nodes refuse a command with a key that they do not know.
func TestForLevelDropsOnlyTheCode(t *testing.T) {
	for name, c := range samples() {
		want := reflect.New(reflect.TypeOf(c)).Elem()
		want.Set(reflect.ValueOf(c))
		if _, hasCode := causeSamples()[name]; hasCode {
			want.FieldByName("Code").SetZero()
			if level, key := RequiredLevel(want.Interface().(Command)); level > ProjectLevel {
				t.Errorf("%s needs level %d for %s without its code", name, level, key)
			}
		}
		if got := ForLevel(c, ProjectLevel); !reflect.DeepEqual(got, want.Interface()) {
			t.Errorf("%s at level 18 = %+v, want %+v", name, got, want)
		}
		if got := ForLevel(c, DeploymentLevel); !reflect.DeepEqual(got, c) {
			t.Errorf("%s at level 19 = %+v, want it unchanged", name, got)
		}
	}
}

func TestCodedTextIsNotParsed(t *testing.T) {
	for level, parsed := range map[int]bool{ProjectLevel: true, DeploymentLevel: false} {
		s := twoNodeCluster(t)
		s = mustApply(t, s, SetLevel{Level: level, Seen: s.Applied})
		s = mustApply(t, s, ForLevel(Observe{Node: "n1", Service: "acts", Number: 1, Generation: 1, Phase: Stopped,
			Reason: ReasonCannotRun + "Mondays: out of memory", Code: CauseOther}, level))
		if got := actsRow(t, s, 1).FailedToStart(); got != parsed {
			t.Errorf("level %d: FailedToStart = %t, want %t", level, got, parsed)
		}
		if got := lastEvent(s).Cause(); (got.Code == CauseOutOfMemory) != parsed || got.Service != "acts" {
			t.Errorf("level %d: cause of the event = %+v, want it parsed: %t", level, got, parsed)
		}
	}
}

func TestCauseCodeOfAnError(t *testing.T) {
	coded := fmt.Errorf("copy db: %w", CauseCopyInterrupted.Errorf("container %s ran", "c"))
	if got := CauseCodeOf(coded); got != CauseCopyInterrupted || coded.Error() != "copy db: container c ran" {
		t.Errorf("code of %q = %q, want %q", coded, got, CauseCopyInterrupted)
	}
	if got := CauseCodeOf(errors.New("the disk filled up during the copy")); got != CauseOther {
		t.Errorf("code of a plain error = %q, want %q", got, CauseOther)
	}
}

// Each command gets its index as its reason and its code, so a code that has stayed differs from its text.
func TestCodeNeverOutlivesItsText(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		_, states := drawLog(t)
		s := states[drawUniform(t, len(states))]
		s, _, _ = Apply(s, s.Applied+1, 1, s.Stamp, SetLevel{Level: DeploymentLevel, Seen: s.Applied})
		for range 100 {
			c := drawCommand(t, s)
			numbered := reflect.New(reflect.TypeOf(c)).Elem()
			numbered.Set(reflect.ValueOf(c))
			if code := numbered.FieldByName("Code"); code.IsValid() && drawUniform(t, 4) > 0 {
				code.SetString(fmt.Sprint("#", s.Applied))
				numbered.FieldByName("Reason").SetString(oneOf(t, "", code.String(), code.String()))
			}
			s, _, _ = Apply(s, s.Applied+1, 1, s.Stamp+500, numbered.Interface().(Command))
			check := func(code CauseCode, text string) {
				if code != "" && text == "" || strings.HasPrefix(string(code), "#") && !strings.HasSuffix(text, string(code)) &&
					!strings.HasSuffix(text, ": ") { // an event that quotes an empty reason
					t.Fatalf("after %#v, the text %q has the code %q", numbered, text, code)
				}
			}
			for _, row := range s.Containers {
				check(row.Code, row.Reason)
			}
			for _, sv := range s.Services {
				for _, r := range sv.Revisions {
					check(r.Code, r.Reason)
				}
			}
			for _, e := range s.Events {
				check(e.Code, e.Reason)
			}
		}
	})
}
