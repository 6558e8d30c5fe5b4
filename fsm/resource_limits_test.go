package fsm

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"orch/fsm/appspec"
)

// A node of an earlier release would reject or misread these values.
func TestNewValuesOfOlderKeysNeedComposeLevel(t *testing.T) {
	command, labels := []string{"check"}, map[string]string{}
	for i := range 65 { // earlier releases accept 64
		labels[strconv.Itoa(i)] = ""
	}
	for key, s := range map[string]appspec.Spec{
		"resources.memory_mib": {Resources: appspec.Resources{MemoryMiB: appspec.Unlimited}},
		"resources.cpus":       {Resources: appspec.Resources{CPUs: appspec.Unlimited}},
		"max_body":             {MaxBody: appspec.Unlimited},
		"entrypoint":           {Entrypoint: []string{""}},
		"labels":               {Labels: labels},
		"health.type":          {Health: appspec.Health{Type: appspec.HealthImage}},
		"health.failures":      {Health: appspec.Health{Command: command, Failures: 31}},
		"health.timeout":       {Health: appspec.Health{Command: command, Timeout: appspec.Duration(time.Minute)}},
		"health.interval":      {Health: appspec.Health{Interval: appspec.Duration(2 * time.Hour)}},
		"health.start_timeout": {Health: appspec.Health{StartTimeout: appspec.Duration(24 * time.Hour)}},
	} {
		s.Name, s.Image = "web", "web:1"
		s = s.WithDefaults()
		if err := s.Validate(); err != nil {
			t.Errorf("%s: %v", key, err)
		}
		if level, got := RequiredLevel(PutService{Spec: s}); level != appspec.ComposeLevel || !strings.HasPrefix(got, "spec."+key) {
			t.Errorf("%s needs level %d for %q, want %d", key, level, got, appspec.ComposeLevel)
		}
	}
	earlier := appspec.Spec{Health: appspec.Health{Command: command, Failures: 30, Timeout: appspec.Duration(30 * time.Second), Interval: appspec.Duration(time.Hour),
		StartTimeout: appspec.Duration(10 * time.Minute)}}
	if level, key := RequiredLevel(PutService{Spec: earlier.WithDefaults()}); level >= appspec.ComposeLevel {
		t.Errorf("the largest earlier values need level %d for %s, want an earlier one", level, key)
	}
}
