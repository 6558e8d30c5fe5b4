package chaos

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

// scheduleKey returns the comparable parts of a schedule.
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
			t.Errorf("case name %q is a duplicate or not a valid file name", c.Name)
		}
		names[c.Name] = true
		if c.Description == "" || c.RecoveryLimit == 0 {
			t.Errorf("%s has no description or no recovery limit", c.Name)
		}
		steps := c.Steps(7)
		if !reflect.DeepEqual(scheduleKey(steps), scheduleKey(c.Steps(7))) {
			t.Errorf("%s: the same seed gave different schedules", c.Name)
		}
		if reflect.DeepEqual(scheduleKey(steps), scheduleKey(c.Steps(8))) {
			t.Errorf("%s: different seeds gave the same schedule", c.Name)
		}
		for i, s := range steps {
			if s.At < 3*time.Second || i > 0 && s.At < steps[i-1].At {
				t.Errorf("%s: step %d is at %s, want sorted steps after 3s", c.Name, i, s.At)
			}
			if (s.For > 0) != (s.Fault.revert != nil) {
				t.Errorf("%s: %q lasts %s and has revert = %v, want both or neither", c.Name, s.Fault.Name, s.For, s.Fault.revert != nil)
			}
		}
	}
}

func TestCaseByName(t *testing.T) {
	if c, err := CaseByName(" Leader-Killed\r"); err != nil || c.Name != "leader-killed" {
		t.Errorf("CaseByName = %s, %v; want leader-killed", c.Name, err)
	}
	if _, err := CaseByName("leader"); err == nil || !strings.Contains(err.Error(), `"leader"`) || !strings.Contains(err.Error(), "leader-killed, ") {
		t.Errorf("error = %v, want the unknown name and the valid ones", err)
	}
}
