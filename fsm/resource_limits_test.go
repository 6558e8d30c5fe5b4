package fsm

import (
	"strconv"
	"strings"
	"testing"
	"time"
)

// A node of an earlier release would reject or misread these values.
func TestNewValuesOfOlderKeysNeedComposeLevel(t *testing.T) {
	command, labels := []string{"check"}, map[string]string{}
	for i := range 65 { // earlier releases accept 64
		labels[strconv.Itoa(i)] = ""
	}
	for key, s := range map[string]Spec{
		"resources.memory_mib": {Resources: Resources{MemoryMiB: Unlimited}},
		"resources.cpus":       {Resources: Resources{CPUs: Unlimited}},
		"max_body":             {MaxBody: Unlimited},
		"entrypoint":           {Entrypoint: []string{""}},
		"labels":               {Labels: labels},
		"health.type":          {Health: Health{Type: HealthImage}},
		"health.failures":      {Health: Health{Command: command, Failures: 31}},
		"health.timeout":       {Health: Health{Command: command, Timeout: Duration(time.Minute)}},
		"health.interval":      {Health: Health{Interval: Duration(2 * time.Hour)}},
		"health.start_timeout": {Health: Health{StartTimeout: Duration(24 * time.Hour)}},
	} {
		s.Name, s.Image = "web", "web:1"
		s = s.WithDefaults()
		if err := s.Validate(); err != nil {
			t.Errorf("%s: %v", key, err)
		}
		if level, got := RequiredLevel(PutService{Spec: s}); level != ComposeLevel || !strings.HasPrefix(got, "spec."+key) {
			t.Errorf("%s needs level %d for %q, want %d", key, level, got, ComposeLevel)
		}
	}
	earlier := Spec{Health: Health{Command: command, Failures: 30, Timeout: Duration(30 * time.Second), Interval: Duration(time.Hour),
		StartTimeout: Duration(10 * time.Minute)}}
	if level, key := RequiredLevel(PutService{Spec: earlier.WithDefaults()}); level >= ComposeLevel {
		t.Errorf("the largest earlier values need level %d for %s, want an earlier one", level, key)
	}
}

func TestDockerOptionsAreValidated(t *testing.T) {
	for key, s := range map[string]Spec{
		"extra_hosts[1]":              {ExtraHosts: []string{"a:::1", "b:example.com"}},
		"extra_hosts[0]":              {ExtraHosts: []string{"a\nb:10.0.0.1"}},
		"extra_hosts[2]":              {ExtraHosts: []string{"a:0.10.199.255", "b:2001:db8::7", "c:10.0.0.256"}},
		"dns_search[0]":               {DNSSearch: []string{"a b"}},
		"group_add[1]":                {GroupAdd: []string{"video", "a:b"}},
		"sysctls.net.ipv4.ip_forward": {Sysctls: map[string]string{"net.ipv4.ip_forward": "1", "net.core.somaxconn": "1024"}},
		"sysctls.net.core.somaxconn":  {Sysctls: map[string]string{"net.core.somaxconn": "many"}},
		"tmpfs_options./a":            {Tmpfs: []string{"/a"}, TmpfsOptions: map[string]string{"/a": "size=1g,rbind"}},
		"tmpfs_options./b":            {TmpfsOptions: map[string]string{"/b": "exec"}},
		"resources.swap_mib":          {Resources: Resources{SwapMiB: -2}},
		"health.fallback":             {Health: Health{Fallback: HealthCommand}},
		"health.ignore_after":         {Health: Health{IgnoreAfter: -1}},
	} {
		s.Name, s.Image = "web", "web:1"
		if faults, _ := s.WithDefaults().Validate().(SpecError); len(faults) != 1 || faults[0].Key != key {
			t.Errorf("faults = %v, want one for %s", faults, key)
		}
	}
}
