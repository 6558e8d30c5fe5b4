package appspec

import (
	"cmp"
	"fmt"
	"time"
)

// AlertRules say when a service is failing, slow or short of memory. Each can be "off".
type AlertRules struct {
	// Errors is the share of failed requests from which it is failing.
	Errors Percent `json:"errors,omitempty" yaml:"errors,omitempty"`
	// P95 is the duration that 95% of its requests may take to their response header. It has no default.
	P95 string `json:"p95,omitempty" yaml:"p95,omitempty"`
	// Memory is the share of its memory limit that a container may use.
	Memory Percent `json:"memory,omitempty" yaml:"memory,omitempty"`
}

const (
	alertOff           = "off"
	defaultAlertErrors = "10%"
	defaultAlertMemory = "90%"
)

// ErrorShare returns Errors or its default as a fraction, or 0 if it is off.
func (r AlertRules) ErrorShare() float64 {
	n, _ := cmp.Or(r.Errors, defaultAlertErrors).Number()
	return n / 100
}

// MemoryShare returns Memory or its default as a fraction, or 0 if it is off.
func (r AlertRules) MemoryShare() float64 {
	n, _ := cmp.Or(r.Memory, defaultAlertMemory).Number()
	return n / 100
}

// MaxP95 returns P95, or 0 if it is not set or off.
func (r AlertRules) MaxP95() time.Duration {
	var d Duration
	if d.UnmarshalText([]byte(r.P95)) != nil {
		return 0
	}
	return time.Duration(d)
}

// Normalized returns the canonical form of the valid rules, and the others unchanged.
func (r AlertRules) Normalized() AlertRules {
	if d := r.MaxP95(); d > 0 {
		r.P95 = FormatDuration(d)
	}
	r.Errors, r.Memory = r.Errors.Normalized(), r.Memory.Normalized()
	return r
}

func (s Spec) checkAlertRules(check func(ok bool, key string, value any, want string)) {
	r := s.Alert
	checkShare := func(key string, value Percent, share float64, example string) {
		inRange := share > 0 && share <= 1
		check(value == alertOff || inRange, key, fmt.Sprintf("%q", value),
			"a percentage above 0% and up to 100% with its sign, such as "+example+", or off")
	}
	checkShare("alert.errors", r.Errors, r.ErrorShare(), defaultAlertErrors)
	checkShare("alert.memory", r.Memory, r.MemoryShare(), defaultAlertMemory)
	check(r.P95 == "" || r.P95 == alertOff || r.MaxP95() > 0, "alert.p95", fmt.Sprintf("%q", r.P95),
		"a duration such as 2s or 500ms, or off")
	const notForTCP = "cannot be set for a TCP service, whose responses the proxy does not read: " +
		"if it serves HTTP, set protocol: http"
	check(s.Protocol != TCP || r.Errors == "" || r.Errors == alertOff, "alert.errors", "", notForTCP)
	check(s.Protocol != TCP || r.MaxP95() == 0, "alert.p95", "", notForTCP)
}
