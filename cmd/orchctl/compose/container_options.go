package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
)

// convertContainerOptions converts user, hostname, init, shm_size and ulimits.
func (cr *converter) convertContainerOptions(s types.ServiceConfig, d specDraft, at func(...string) int) {
	if s.User != "" {
		d.set(at("user"), numericRoot(s.User), "user")
	}
	if s.Init != nil && *s.Init { // without it, the server runs a Compose service with no init
		d.set(at("init"), true, "init")
	}

	// Docker accepts some values that a spec does not. A service works without them.
	setIfValid := func(probe appspec.Spec, value any, key ...string) {
		if fault, invalid := firstFault(probe); invalid {
			cr.addNote("ignored: expected "+fault.Want, append([]string{"services", s.Name}, key...)...)
			return
		}
		d.set(at(key...), value, key...)
	}

	if s.Hostname != "" {
		setIfValid(appspec.Spec{Hostname: s.Hostname}, s.Hostname, "hostname")
	}
	if s.ShmSize != 0 {
		size := appspec.Size(strconv.FormatInt(int64(s.ShmSize), 10))
		setIfValid(appspec.Spec{ShmSize: size}, size, "shm_size")
	}

	for _, name := range slices.Sorted(maps.Keys(s.Ulimits)) {
		if given := s.Ulimits[name]; given != nil {
			limit := appspec.Ulimit{Soft: int64(cmp.Or(given.Single, given.Soft)), Hard: int64(cmp.Or(given.Single, given.Hard))}
			setIfValid(appspec.Spec{Ulimits: map[string]appspec.Ulimit{name: limit}}, limit, "ulimits", name)
		}
	}
}

// firstFault validates a spec that has only the keys in question.
func firstFault(probe appspec.Spec) (fault appspec.Fault, invalid bool) {
	probe.Name, probe.Image = "probe", "probe"
	if faults, invalid := probe.WithDefaults().Validate().(appspec.SpecError); invalid {
		return faults[0], true
	}
	return fault, false
}

// numericRoot writes root as 0, which also works in an image without /etc/passwd.
func numericRoot(user string) string {
	names := strings.Split(user, ":")
	for i, name := range names {
		if name == "root" {
			names[i] = "0"
		}
	}
	return strings.Join(names, ":")
}

// fileMode converts the mode of a config or secret.
func (cr *converter) fileMode(ref types.FileReferenceConfig, at ...string) appspec.FileMode {
	if ref.Mode == nil {
		return ""
	}
	mode := appspec.FileMode(fmt.Sprintf("%04o", int64(*ref.Mode)))
	if mode.Perm() == 0 {
		cr.addNote("mode is ignored: expected an octal mode from 0400 to 0777", at...)
		return ""
	}
	return mode
}
