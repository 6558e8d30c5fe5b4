package fsm

import (
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/docker/go-units"
)

// ContainerOptionsLevel introduced hostname, init, shm_size, ulimits, files[].mode and users by
// name.
const ContainerOptionsLevel = 12

// HasInit reports whether the containers get an init process. Spec.Init is nil unless the service's
// file sets it.
func (s Spec) HasInit() bool {
	if s.Init != nil {
		return *s.Init
	}
	return s.DefaultsLevel >= ContainerOptionsLevel
}

// HostnameOf returns the host name of the container with that number, or "" to let the engine
// choose.
func (s Spec) HostnameOf(number int) string {
	hasNumberedHostname := s.DefaultsLevel >= ContainerOptionsLevel || s.HasScope(ScopeReplica)
	if s.Hostname != "" || !hasNumberedHostname {
		return s.Hostname
	}
	return s.Name + "-" + strconv.Itoa(number)
}

// Ulimit is a resource limit of each process in a container.
type Ulimit struct {
	Soft int64 `json:"soft" yaml:"soft"`
	Hard int64 `json:"hard" yaml:"hard"`
}

// ulimitNames are Docker's, without nice and rtprio: those would let a container starve its node.
var ulimitNames = []string{"core", "cpu", "data", "fsize", "locks", "memlock", "msgqueue", "nofile", "nproc", "rss", "rttime",
	"sigpending", "stack"}

// Size is a number of bytes as Docker writes it: 256m, 1gb, 1.5GiB or 1048576.
type Size string

// Limits of shm_size. The lower one catches a forgotten unit.
const (
	minShmSize = 64 << 10
	maxShmSize = 1 << 40
)

// Bytes returns 0 for a size that is empty, invalid or out of range.
func (s Size) Bytes() int64 {
	n, err := units.RAMInBytes(string(s))
	if err != nil || n < minShmSize || n > maxShmSize {
		return 0
	}
	return n
}

// Normalized returns the canonical form of a size. An invalid size is returned unchanged.
func (s Size) Normalized() Size {
	n := s.Bytes()
	if n == 0 {
		return s
	}
	unit := ""
	for _, next := range []string{"k", "m", "g"} {
		if n%1024 == 0 {
			n, unit = n/1024, next
		}
	}
	return Size(strconv.FormatInt(n, 10) + unit)
}

// FileMode is a file's permissions in octal: 0640, 0o640 or 640.
type FileMode string

// Perm returns 0 for a mode that is empty or invalid, or does not let the owner read.
func (m FileMode) Perm() fs.FileMode {
	n, err := strconv.ParseUint(strings.TrimPrefix(string(m), "0o"), 8, 9)
	if err != nil || n&0o400 == 0 {
		return 0
	}
	return fs.FileMode(n)
}

// Normalized returns the canonical form of a mode. An invalid mode is returned unchanged.
func (m FileMode) Normalized() FileMode {
	if m.Perm() == 0 {
		return m
	}
	return FileMode(fmt.Sprintf("%04o", m.Perm()))
}

const accountPattern = `([0-9]{1,7}|[A-Za-z_][A-Za-z0-9_.-]{0,62}\$?)`

var (
	accountRE  = regexp.MustCompile(`^(` + accountPattern + `(:` + accountPattern + `)?)?$`)
	hostnameRE = regexp.MustCompile(`^([A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?)?$`)
)

// namesUser reports whether the user or the group is given by name.
func (s Spec) namesUser() bool { return strings.Trim(s.User, "0123456789:") != "" }

func (s Spec) checkContainerOptions(check func(ok bool, key string, value any, want string)) {
	s.checkDockerOptions(check)
	check(accountRE.MatchString(s.User), "user", strconv.Quote(s.User),
		"a user name or numeric ID with an optional group, such as postgres, 1000 or 1000:1000")
	check(hostnameRE.MatchString(s.Hostname), "hostname", strconv.Quote(s.Hostname),
		"a host name such as broker, with at most 63 letters, digits, dashes and dots")
	check(s.ShmSize == "" || s.ShmSize.Bytes() > 0, "shm_size", strconv.Quote(string(s.ShmSize)), "a size between 64k and 1024g, such as 256m")

	for i, f := range s.Files {
		check(f.Mode == "" || f.Mode.Perm() != 0, fmt.Sprintf("files[%d].mode", i), strconv.Quote(string(f.Mode)),
			"an octal mode from 0400 to 0777, such as 0640")
	}

	for _, name := range slices.Sorted(maps.Keys(s.Ulimits)) {
		key, limit := "ulimits."+name, s.Ulimits[name]
		value := fmt.Sprintf("{soft: %d, hard: %d}", limit.Soft, limit.Hard)
		switch {
		case !slices.Contains(ulimitNames, name):
			check(false, key, strconv.Quote(name), "one of "+strings.Join(ulimitNames, ", "))
		case name == "nofile" && min(limit.Soft, limit.Hard) < 1:
			check(false, key, value, "a positive number such as 65536; Linux has no unlimited nofile")
		case min(limit.Soft, limit.Hard) < Unlimited:
			check(false, key, value, "a non-negative number, or -1 for no limit")
		case limit.Hard != Unlimited:
			check(limit.Soft != Unlimited && limit.Soft <= limit.Hard, key, value, "a soft limit that is not above the hard limit")
		}
	}
}
