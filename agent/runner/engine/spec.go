package engine

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
)

// ValidNameRE is Docker's rule for container names. The process engine uses names in file names, so
// a name must not contain a slash or start with a dot.
var ValidNameRE = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9_.-]{0,127}$`)

// Validate rejects a spec that no engine could run. It also rejects publishing on all addresses,
// because published ports bypass the host's firewall.
func (s Spec) Validate() error {
	ip := net.ParseIP(s.HostIP)
	switch {
	case !ValidNameRE.MatchString(s.Name):
		return fmt.Errorf("invalid name %q: use at most 128 letters, digits, _ . and -, starting with a letter or digit", s.Name)
	case s.Unpublished:
	case ip == nil || ip.IsUnspecified():
		return fmt.Errorf("invalid publish address %q: expected a specific address of this host", s.HostIP)
	case s.HostPort < 1 || s.HostPort > 65535:
		return fmt.Errorf("invalid host port %d: expected 1 to 65535", s.HostPort)
	case s.ContainerPort < 1 || s.ContainerPort > 65535:
		return fmt.Errorf("invalid container port %d: expected 1 to 65535", s.ContainerPort)
	}

	for _, m := range s.Mounts {
		if !filepath.IsAbs(m.Source) || !filepath.IsAbs(m.Target) {
			return fmt.Errorf("mount %s at %s: both paths must be absolute", m.Source, m.Target)
		}
	}

	return nil
}

// WithDefaults fills in the limits that the spec does not set.
func (s Spec) WithDefaults() Spec {
	if s.PidsLimit <= 0 {
		s.PidsLimit = DefaultPids
	}
	s.LogMaxSize = cmp.Or(s.LogMaxSize, DefaultLogSize)
	if s.LogMaxFiles <= 0 {
		s.LogMaxFiles = DefaultLogFiles
	}
	return s
}

// NumericUser parses uid or uid:gid. The gid defaults to the uid. ok is false for a name, which
// only the image can resolve.
func NumericUser(user string) (uid, gid int, ok bool) {
	u, g, both := strings.Cut(user, ":")
	if !both {
		g = u
	}
	// Use 31 bits, because chown treats -1 as "do not change".
	a, err := strconv.ParseUint(u, 10, 31)
	if err != nil {
		return 0, 0, false
	}
	b, err := strconv.ParseUint(g, 10, 31)
	if err != nil {
		return 0, 0, false
	}
	return int(a), int(b), true
}

// AllLabels returns Labels together with InfoLabels.
func (s Spec) AllLabels() map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, s.Labels)
	maps.Copy(labels, s.InfoLabels)
	return labels
}

// HasLabels reports whether have contains all labels of want.
func HasLabels(have, want map[string]string) bool {
	for k, v := range want {
		if got, ok := have[k]; !ok || got != v {
			return false
		}
	}
	return true
}

// SpecError is an engine error caused by a key in the spec.
type SpecError struct {
	Advice string
	Err    error
}

func (e SpecError) Error() string { return e.Advice + ": " + e.Err.Error() }

func (e SpecError) Unwrap() error { return e.Err }

// Reason returns what to change, without the engine's own message.
func (e SpecError) Reason() string { return e.Advice }
