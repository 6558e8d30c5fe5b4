package fsm

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// DefaultCapabilities are the capabilities that Docker grants by default. A spec cannot request
// others, because they would give root on the host to anyone who can deploy.
// https://docs.docker.com/engine/containers/run/#runtime-privilege-and-linux-capabilities
var DefaultCapabilities = []string{
	"AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW", "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT",
}

// AllCapabilities in a spec stands for DefaultCapabilities.
const AllCapabilities = "DEFAULT"

// NormalCapability returns the stored form of a capability: CAP_CHOWN and chown become CHOWN.
func NormalCapability(name string) string {
	return strings.TrimPrefix(strings.ToUpper(strings.TrimSpace(name)), "CAP_")
}

// EffectiveCapabilities returns the capabilities of root in the containers, with AllCapabilities
// expanded.
func (s Spec) EffectiveCapabilities() []string {
	if slices.Contains(s.Capabilities, AllCapabilities) {
		return DefaultCapabilities
	}
	return s.Capabilities
}

// Writable reports whether a container's root filesystem is writable.
func (s Spec) Writable() bool { return s.ReadOnly != nil && !*s.ReadOnly }

// Limits for container settings.
const (
	maxTmpfs  = 16
	maxLabels = 1000
	// maxLabelsBeforeComposeLevel is what nodes of earlier releases accept.
	maxLabelsBeforeComposeLevel = 64
	// ReservedLabelPrefix starts the labels by which the cluster identifies its containers.
	ReservedLabelPrefix = "orch."
)

var signalRE = regexp.MustCompile(`^(SIG[A-Z][A-Z0-9+-]{1,10}|[1-9][0-9]?)$`)

// checkContainerSettings validates the entrypoint, working directory, stop signal, tmpfs,
// capabilities and labels.
func (s Spec) checkContainerSettings(check func(ok bool, key string, value any, want string)) {
	absolute := func(key, p string) bool {
		ok := strings.HasPrefix(p, "/") && path.Clean(p) == p && p != "/" && !strings.ContainsAny(p, ":,\x00")
		check(ok, key, fmt.Sprintf("%q", p), "an absolute path such as /var/cache/nginx")
		return ok
	}

	for i, arg := range s.Entrypoint {
		check(!strings.Contains(arg, "\x00") && (i > 0 || arg != "" || s.ClearsEntrypoint()), fmt.Sprintf("entrypoint[%d]", i), fmt.Sprintf("%q", arg),
			"a program and its arguments as list items")
	}

	if s.WorkingDir != "" && s.WorkingDir != "/" {
		absolute("working_dir", s.WorkingDir)
	}
	check(s.StopSignal == "" || signalRE.MatchString(s.StopSignal), "stop_signal", fmt.Sprintf("%q", s.StopSignal), "a signal such as SIGQUIT")

	check(len(s.Tmpfs) <= maxTmpfs, "tmpfs", len(s.Tmpfs), fmt.Sprintf("at most %d entries", maxTmpfs))
	for i, p := range s.Tmpfs {
		key := fmt.Sprintf("tmpfs[%d]", i)
		if absolute(key, p) {
			taken := slices.Contains(s.Tmpfs[:i], p) || slices.ContainsFunc(s.Volumes, func(v Volume) bool { return path.Clean(v.Target) == p })
			check(!taken, key, fmt.Sprintf("%q", p), "a directory that is not already in tmpfs or volumes")
		}
	}

	for i, c := range s.Capabilities {
		ok := c == AllCapabilities || slices.Contains(DefaultCapabilities, c)
		check(ok, fmt.Sprintf("capabilities[%d]", i), fmt.Sprintf("%q", c),
			"default (all allowed capabilities) or one of "+strings.Join(DefaultCapabilities, ", "))
	}

	check(len(s.Labels) <= maxLabels, "labels", len(s.Labels), fmt.Sprintf("at most %d entries", maxLabels))
	for _, k := range sortedKeys(s.Labels) {
		check(k != "" && !strings.ContainsAny(k, "=\x00") && !strings.HasPrefix(k, ReservedLabelPrefix), "labels", fmt.Sprintf("%q", k),
			"a name that does not begin with "+ReservedLabelPrefix+" and has no =")
	}
}
