package chaos

import (
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"
)

// scheduleKey is what of a schedule can be compared.
func scheduleKey(steps []Step) (all []any) {
	for _, s := range steps {
		all = append(all, s.At, s.On, s.Fault.Name, s.For)
	}
	return all
}

func TestSchedulesAreValidAndDeterministic(t *testing.T) {
	names := map[string]bool{}
	for _, c := range Cases() {
		if names[c.Name] || c.Name != strings.ToLower(c.Name) || strings.ContainsAny(c.Name, " /") {
			t.Errorf("%q is no name of its own for a case, and a file", c.Name)
		}
		names[c.Name] = true
		if c.Description == "" || c.RecoveryLimit == 0 {
			t.Errorf("%s does not say what it does, and how long healing may take", c.Name)
		}
		steps := c.Steps(7)
		if !reflect.DeepEqual(scheduleKey(steps), scheduleKey(c.Steps(7))) {
			t.Errorf("%s: one seed, two schedules", c.Name)
		}
		if reflect.DeepEqual(scheduleKey(steps), scheduleKey(c.Steps(8))) {
			t.Errorf("%s: two seeds, one schedule", c.Name)
		}
		for i, s := range steps {
			if s.At < 3*time.Second || i > 0 && s.At < steps[i-1].At {
				t.Errorf("%s: step %d comes at %s", c.Name, i, s.At)
			}
			if (s.For > 0) != (s.Fault.revert != nil) {
				t.Errorf("%s: %q lasts %s, and has a mend: %v", c.Name, s.Fault.Name, s.For, s.Fault.revert != nil)
			}
		}
	}
}

func TestCaseByName(t *testing.T) {
	if c, err := CaseByName(" Leader-Killed\r"); err != nil || c.Name != "leader-killed" {
		t.Errorf("%s, %v", c.Name, err)
	}
	if _, err := CaseByName("leader"); err == nil || !strings.Contains(err.Error(), `"leader"`) || !strings.Contains(err.Error(), "leader-killed, ") {
		t.Errorf("%v: want the name, and all that there are", err)
	}
}

// TestDocsListAllCases: docs/chaos.md tells of each case what the program does.
func TestDocsListAllCases(t *testing.T) {
	text, err := os.ReadFile("../../docs/chaos.md")
	if err != nil {
		t.Fatal(err)
	}
	want := "| case | what is done | what must hold besides |\n|---|---|---|\n"
	for _, c := range Cases() {
		want += fmt.Sprintf("| %s | %s | %s |\n", c.Name, c.Description, c.ExtraProperties())
	}
	if !strings.Contains(string(text), want) {
		t.Errorf("docs/chaos.md has another table of the cases than this:\n%s", want)
	}
}
