package compose

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"orch/fsm/appspec"
	"orch/fsm/lazyregexp"
)

// convertRuntime converts the settings of the container's process. As with Compose, the root file
// system is writable and Docker's default capabilities apply, unless the file says otherwise.
func (cr *converter) convertRuntime(s types.ServiceConfig, d specDraft, at func(...string) int) {
	for key, args := range map[string][]string{"entrypoint": s.Entrypoint, "command": s.Command} {
		if len(args) > 0 { // for an empty command, Docker uses the image's
			d.set(at(key), args, key)
		}
	}

	if s.WorkingDir != "" {
		d.set(at("working_dir"), containerPath(s.WorkingDir), "working_dir")
	}

	cr.convertContainerOptions(s, d, at)
	cr.convertDockerOptions(s, d, at)
	cr.convertTmpfs(s, d)

	if s.StopSignal != "" {
		signal := strings.ToUpper(s.StopSignal)
		if _, err := strconv.Atoi(signal); err != nil && !strings.HasPrefix(signal, "SIG") {
			signal = "SIG" + signal
		}
		if !signalRE.MatchString(signal) {
			cr.addError(fmt.Sprintf("expected a Linux signal such as SIGQUIT, or its number, got %q", s.StopSignal), "services", s.Name, "stop_signal")
		}
		d.set(at("stop_signal"), signal, "stop_signal")
	}

	if grace := durationOr(s.StopGracePeriod, 0); grace != 0 {
		if grace > maxGrace {
			cr.addNote("lowered to the maximum of "+maxGrace.String(), "services", s.Name, "stop_grace_period")
		}
		d.set(at("stop_grace_period"), min(grace, maxGrace).String(), "grace")
	}

	d.set(at("read_only"), s.ReadOnly, "read_only")
	d.set(at("cap_drop"), cr.effectiveCapabilities(s), "capabilities")

	for _, name := range slices.Sorted(maps.Keys(s.Labels)) {
		if fault, invalid := firstFault(appspec.Spec{Labels: map[string]string{name: ""}}); invalid {
			cr.addNote("ignored: expected "+fault.Want, "services", s.Name, "labels", name)
			continue
		}
		if cr.labelHoldsSecret(s.Labels[name]) {
			cr.addNote("the label contains a secret, and labels are stored unencrypted and shown by 'orchctl get'", "services", s.Name, "labels", name)
		}
		d.setNew(at("labels"), s.Labels[name], "labels", name)
	}
}

const maxGrace = 10 * time.Minute

// signalRE matches the signals that Docker knows on Linux.
var signalRE = lazyregexp.New(`^([1-9]|[1-5]\d|6[0-4]|SIG(ABRT|ALRM|BUS|CH?LD|CONT|FPE|HUP|ILL|INT|IOT?|KILL|PIPE|POLL|PROF|PWR|QUIT|SEGV|` +
	`STKFLT|STOP|SYS|TERM|TRAP|TSTP|TTIN|TTOU|URG|USR[12]|VTALRM|WINCH|XCPU|XFSZ|RTMIN(\+([1-9]|1[0-5]))?|RTMAX(-([1-9]|1[0-4]))?))$`)

// optionalCapabilities are not granted, because they reach beyond the container. Programs ask for
// them to tune themselves or for debugging, and run without them.
var optionalCapabilities = []string{"IPC_LOCK", "SYS_NICE", "SYS_PTRACE", "SYS_RESOURCE"}

// effectiveCapabilities returns Docker's default capabilities, minus cap_drop, plus cap_add.
func (cr *converter) effectiveCapabilities(s types.ServiceConfig) []string {
	caps := []string{"default"}
	for _, c := range s.CapDrop {
		switch c = appspec.NormalCapability(c); {
		case c == "ALL":
			caps = nil
		case slices.Contains(caps, "default"):
			caps = slices.Clone(appspec.DefaultCapabilities)
			fallthrough
		default:
			caps = slices.DeleteFunc(caps, func(k string) bool { return k == c })
		}
	}

	for i, c := range s.CapAdd {
		c = appspec.NormalCapability(c)
		switch at := []string{"services", s.Name, "cap_add", strconv.Itoa(i)}; {
		case slices.Contains(optionalCapabilities, c):
			cr.addNote(c+" is not granted: programs usually run without it, and may log a warning", at...)
		case !slices.Contains(appspec.DefaultCapabilities, c):
			cr.addError(c+" is not granted: "+noPrivileges, at...)
		case !slices.Contains(caps, c) && !slices.Contains(caps, "default"):
			caps = append(caps, c)
		}
	}

	return caps
}
