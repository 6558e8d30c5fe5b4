package appspec

import (
	"strings"
	"testing"
	"time"
)

func TestAlertLimits(t *testing.T) {
	for _, tt := range []struct {
		rules          AlertRules
		errors, memory float64
		p95            time.Duration
	}{
		{AlertRules{}, 0.1, 0.9, 0},
		{AlertRules{Errors: "off", P95: "off", Memory: "off"}, 0, 0, 0},
		{AlertRules{Errors: "50%", P95: "500ms", Memory: "100%"}, 0.5, 1, 500 * time.Millisecond},
	} {
		if r := tt.rules; r.ErrorShare() != tt.errors || r.MemoryShare() != tt.memory || r.MaxP95() != tt.p95 {
			t.Errorf("limits = %v, %v, %v; want %+v", r.ErrorShare(), r.MemoryShare(), r.MaxP95(), tt)
		}
	}
}

func TestTCPServiceHasOnlyTheMemoryAlert(t *testing.T) {
	for rules, want := range map[AlertRules]string{
		{Errors: "off", P95: "off", Memory: "80%"}: "",
		{Errors: "5%"}: "alert.errors: cannot be set for a TCP service",
		{P95: "2s"}:    "alert.p95: cannot be set for a TCP service",
	} {
		err := Spec{Name: "db", Image: "db:1", Protocol: TCP, Private: true, Alert: rules}.WithDefaults().Validate()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: error = %v, want %q", rules, err, want)
		}
	}
}
