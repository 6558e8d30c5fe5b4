package fsm

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// DefaultCapabilities are those that a Docker Engine gives to containers by itself. No spec can
// have others: they would make who may apply one root of the machine.
// https://docs.docker.com/engine/containers/run/#runtime-privilege-and-linux-capabilities
var DefaultCapabilities = []string{
	"AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW", "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT",
}

// AllCapabilities in a spec stands for DefaultCapabilities.
const AllCapabilities = "DEFAULT"

// NormalCapability writes a capability as a spec keeps it: CAP_CHOWN and chown are CHOWN.
func NormalCapability(typed string) string {
	return strings.TrimPrefix(strings.ToUpper(strings.TrimSpace(typed)), "CAP_")
}

// Keeps are the capabilities that root has in its containers, each by its own name.
func (s Spec) Keeps() []string {
	if slices.Contains(s.Capabilities, AllCapabilities) {
		return DefaultCapabilities
	}
	return s.Capabilities
}

// Writable says whether a container may write to all of its image.
func (s Spec) Writable() bool { return s.ReadOnly != nil && !*s.ReadOnly }

// Limits of what a spec says of the inside of its containers.
const (
	maxTmpfs  = 16
	maxLabels = 64
	// OwnLabels is what labels begin with that the cluster knows its containers by.
	OwnLabels = "orch."
)

var signalRE = regexp.MustCompile(`^(SIG[A-Z][A-Z0-9+-]{1,10}|[1-9][0-9]?)$`)

// checkContainerSettings finds what is wrong with what a spec says of the inside of its containers.
func (s Spec) checkContainerSettings(check func(ok bool, key string, value any, want string)) {
	absolute := func(key, p string) bool {
		ok := strings.HasPrefix(p, "/") && path.Clean(p) == p && p != "/" && !strings.ContainsAny(p, ":,\x00")
		check(ok, key, fmt.Sprintf("%q", p), "a whole path such as /var/cache/nginx")
		return ok
	}
	for i, arg := range s.Entrypoint {
		check(!strings.Contains(arg, "\x00") && (i > 0 || arg != ""), fmt.Sprintf("entrypoint[%d]", i), fmt.Sprintf("%q", arg), "a program and its arguments, each an element of the list")
	}
	if s.WorkingDir != "" && s.WorkingDir != "/" {
		absolute("working_dir", s.WorkingDir)
	}
	check(s.StopSignal == "" || signalRE.MatchString(s.StopSignal), "stop_signal", fmt.Sprintf("%q", s.StopSignal), "a signal such as SIGQUIT")
	check(len(s.Tmpfs) <= maxTmpfs, "tmpfs", fmt.Sprintf("a list of %d", len(s.Tmpfs)), fmt.Sprintf("at most %d", maxTmpfs))
	for i, p := range s.Tmpfs {
		key := fmt.Sprintf("tmpfs[%d]", i)
		if absolute(key, p) {
			taken := slices.Contains(s.Tmpfs[:i], p) || slices.ContainsFunc(s.Volumes, func(v Volume) bool { return path.Clean(v.Target) == p })
			check(!taken, key, fmt.Sprintf("%q", p), "a folder that neither tmpfs nor volumes has named before")
		}
	}
	for i, c := range s.Capabilities {
		ok := c == AllCapabilities || slices.Contains(DefaultCapabilities, c)
		check(ok, fmt.Sprintf("capabilities[%d]", i), fmt.Sprintf("%q", c), "default for all that a container can have, or some of "+strings.Join(DefaultCapabilities, ", "))
	}
	check(len(s.Labels) <= maxLabels, "labels", fmt.Sprintf("a list of %d", len(s.Labels)), fmt.Sprintf("at most %d", maxLabels))
	for _, k := range sortedKeys(s.Labels) {
		check(k != "" && !strings.ContainsAny(k, "=\x00") && !strings.HasPrefix(k, OwnLabels), "labels", fmt.Sprintf("%q", k), "a name that does not begin with "+OwnLabels+" and has no =")
	}
}
