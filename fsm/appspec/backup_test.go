package appspec

import (
	"fmt"
	"strings"
	"testing"
)

func readBackSpec(values ...string) Spec {
	spec := Spec{Name: "db", Image: "db:1"}
	for i, value := range values {
		name := fmt.Sprint("v", i)
		spec.Volumes = append(spec.Volumes, Volume{Name: name, Target: "/" + name,
			Backup: &Backup{ReadBack: value}})
	}
	return spec
}

func TestReadBackIsADurationOrOff(t *testing.T) {
	for value, valid := range map[string]bool{
		"": true, "off": true, "7d": true, "36h": true, "365d": true,
		"0": false, "7": false, "-1h": false, "1s": false, "366d": false, "false": false,
	} {
		if err := readBackSpec(value).WithDefaults().Validate(); (err == nil) != valid {
			t.Errorf("read_back %q: %v, want valid = %t", value, err, valid)
		}
	}
}

func TestBackupValidation(t *testing.T) {
	backup := &Backup{}
	for want, volumes := range map[string][]Volume{
		"":                          {{Backup: backup, IfLost: IfLostRestore, RestoreAfter: 20e9}, {Scope: ScopeNode}},
		"backup.every: expected 10": {{Backup: &Backup{Every: 1e9}}},
		"backup.keep: expected":     {{Backup: &Backup{Keep: "forever"}}},
		`"pause" or "stop"`:         {{Backup: &Backup{Quiesce: "freeze"}}},
		"remove quiesce, or dump":   {{Backup: &Backup{Quiesce: QuiesceStop, Dump: []string{"dump"}}}},
		"backup.dump: expected":     {{Backup: &Backup{Dump: []string{""}}}},
		"cannot be backed up":       {{Backup: backup, Scope: ScopeNode}},
		"needs a standby copy":      {{IfLost: IfLostRestore}},
		"restored from a dump":      {{IfLost: IfLostRestore, Backup: &Backup{Dump: []string{"dump"}}}},
		"restore_after: expected":   {{IfLost: IfLostRestore, Backup: backup, RestoreAfter: 19e9}},
		"applies only to if_lost":   {{Backup: backup, RestoreAfter: 60e9}},
		"to both or to neither":     {{IfLost: IfLostRestore, Backup: backup}, {Backup: backup}},
		"the same restore_after":    {{IfLost: IfLostRestore, Backup: backup}, {IfLost: IfLostRestore, Backup: backup, RestoreAfter: 60e9}},
		"the same quiesce":          {{Backup: backup}, {Backup: &Backup{Quiesce: QuiesceStop}}},
	} {
		for i := range volumes {
			volumes[i].Name = string(rune('a' + i))
			volumes[i].Target = "/" + volumes[i].Name
		}
		err := Spec{Name: "db", Image: "db:1", Volumes: volumes}.WithDefaults().Validate()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}
