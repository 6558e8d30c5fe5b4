package compose

import (
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm"
)

// convertRuntime converts the settings of the container's process. As with Compose, the root file
// system is writable and Docker's default capabilities apply, unless the file says otherwise.
func (cr *converter) convertRuntime(s types.ServiceConfig, d specDraft, at func(...string) int) {
	for key, args := range map[string][]string{"entrypoint": s.Entrypoint, "command": s.Command} {
		if args == nil {
			continue
		}
		if len(args) == 0 {
			cr.addNote("an empty value does not clear the image's default", "services", s.Name, key)
			continue
		}
		d.set(at(key), args, key)
	}
	if s.WorkingDir != "" {
		d.set(at("working_dir"), containerPath(s.WorkingDir), "working_dir")
	}
	cr.convertContainerOptions(s, d, at)
	if s.StopSignal != "" {
		signal := strings.ToUpper(s.StopSignal)
		if _, err := strconv.Atoi(signal); err != nil && !strings.HasPrefix(signal, "SIG") {
			signal = "SIG" + signal
		}
		d.set(at("stop_signal"), signal, "stop_signal")
	}
	if s.StopGracePeriod != nil && *s.StopGracePeriod != 0 {
		d.set(at("stop_grace_period"), s.StopGracePeriod.String(), "grace")
	}
	d.set(at("read_only"), s.ReadOnly, "read_only")
	d.set(at("cap_drop"), effectiveCapabilities(s), "capabilities")
	if len(s.Labels) > 0 {
		d.set(at("labels"), map[string]string(s.Labels), "labels")
	}
}

// effectiveCapabilities returns Docker's default capabilities, minus cap_drop, plus cap_add.
func effectiveCapabilities(s types.ServiceConfig) []string {
	caps := []string{"default"}
	for _, c := range s.CapDrop {
		switch c = fsm.NormalCapability(c); {
		case c == "ALL":
			caps = nil
		case slices.Contains(caps, "default"):
			caps = slices.Clone(fsm.DefaultCapabilities)
			fallthrough
		default:
			caps = slices.DeleteFunc(caps, func(k string) bool { return k == c })
		}
	}
	for _, c := range s.CapAdd {
		c = fsm.NormalCapability(c)
		granted := slices.Contains(caps, c) || slices.Contains(caps, "default") && slices.Contains(fsm.DefaultCapabilities, c)
		if !granted {
			caps = append(caps, c)
		}
	}
	return caps
}
