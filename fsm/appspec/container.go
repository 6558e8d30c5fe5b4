package appspec

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"orch/fsm/lazyregexp"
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

var signalRE = lazyregexp.New(`^(SIG[A-Z][A-Z0-9+-]{1,10}|[1-9][0-9]?)$`)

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

// Limits of shm_size. The lower one catches a forgotten unit.
const (
	minShmSize = 64 << 10
	maxShmSize = 1 << 40
)

const accountPattern = `([0-9]{1,7}|[A-Za-z_][A-Za-z0-9_.-]{0,62}\$?)`

var (
	accountRE  = lazyregexp.New(`^(` + accountPattern + `(:` + accountPattern + `)?)?$`)
	hostnameRE = lazyregexp.New(`^([A-Za-z0-9]([A-Za-z0-9._-]{0,61}[A-Za-z0-9])?)?$`)
)

func (s Spec) checkContainerOptions(check func(ok bool, key string, value any, want string)) {
	s.checkDockerOptions(check)
	s.checkOwners(check)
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

// ClearsEntrypoint reports whether the containers run without the image's entrypoint.
func (s Spec) ClearsEntrypoint() bool { return len(s.Entrypoint) == 1 && s.Entrypoint[0] == "" }

// hostGateway in extra_hosts stands for the address at which a container reaches its node.
const hostGateway = "host-gateway"

// safeSysctls affect only the container's own namespaces. They are the safe set of Kubernetes, and
// a few settings of the container's network stack that Compose files often have.
// https://kubernetes.io/docs/tasks/administer-cluster/sysctl-cluster/#safe-and-unsafe-sysctls
var safeSysctls = []string{
	"kernel.shm_rmid_forced", "net.core.somaxconn", "net.ipv4.ip_local_port_range", "net.ipv4.ip_local_reserved_ports",
	"net.ipv4.ip_unprivileged_port_start", "net.ipv4.ping_group_range", "net.ipv4.tcp_fin_timeout", "net.ipv4.tcp_keepalive_intvl",
	"net.ipv4.tcp_keepalive_probes", "net.ipv4.tcp_keepalive_time", "net.ipv4.tcp_max_syn_backlog", "net.ipv4.tcp_rmem",
	"net.ipv4.tcp_syncookies", "net.ipv4.tcp_tw_reuse", "net.ipv4.tcp_wmem", "net.ipv6.conf.all.disable_ipv6",
	"net.ipv6.conf.default.disable_ipv6", "net.ipv6.conf.lo.disable_ipv6",
}

var (
	groupRE       = lazyregexp.New(`^` + accountPattern + `$`)
	domainRE      = lazyregexp.New(`^[A-Za-z0-9_.][A-Za-z0-9_.-]{0,252}$`)
	sysctlValueRE = lazyregexp.New(`^[0-9][0-9 \t,-]{0,199}$`)
	// hostAddressRE checks only the characters of an IPv6 address, and leaves the rest to Docker.
	hostAddressRE = lazyregexp.New(`^((25[0-5]|(2[0-4]|1\d|[1-9]?)\d)(\.(25[0-5]|(2[0-4]|1\d|[1-9]?)\d)){3}|` +
		`([0-9A-Fa-f]{0,4}:){2,8}[0-9A-Fa-f.]{0,15})$`)
	// tmpfsOptionRE leaves out the options that Docker accepts to make a bind mount or to change
	// mount propagation.
	tmpfsOptionRE = lazyregexp.New(`^(defaults|rw|ro|(no)?(exec|suid|dev|atime|diratime|relatime|strictatime)|a?sync|` +
		`size=[0-9]{1,19}[kKmMgG%]?|mode=[0-7]{1,5}|[ug]id=[0-9]{1,10}|nr_(inodes|blocks)=[0-9]{1,19}[kKmMgG]?)$`)
)

// checkDockerOptions validates the keys that are passed to Docker as they are.
func (s Spec) checkDockerOptions(check func(ok bool, key string, value any, want string)) {
	for i, entry := range s.ExtraHosts {
		name, address, _ := strings.Cut(entry, ":")
		check(domainRE.MatchString(name) && (hostAddressRE.MatchString(address) || address == hostGateway), fmt.Sprintf("extra_hosts[%d]", i),
			strconv.Quote(entry), "NAME:ADDRESS, such as ldap:10.0.0.7 or host.docker.internal:"+hostGateway)
	}

	for i, domain := range s.DNSSearch {
		check(domainRE.MatchString(domain), fmt.Sprintf("dns_search[%d]", i), strconv.Quote(domain), "a domain such as example.com")
	}

	for i, group := range s.GroupAdd {
		check(groupRE.MatchString(group), fmt.Sprintf("group_add[%d]", i), strconv.Quote(group), "a group name or numeric ID")
	}

	for _, name := range sortedKeys(s.Sysctls) {
		check(slices.Contains(safeSysctls, name), "sysctls."+name, "",
			"not allowed, because it could affect the node or other containers: remove it; allowed are "+strings.Join(safeSysctls, ", "))
		check(sysctlValueRE.MatchString(s.Sysctls[name]), "sysctls."+name, strconv.Quote(s.Sysctls[name]), "one or more numbers, such as 1024")
	}

	for _, dir := range sortedKeys(s.TmpfsOptions) {
		key := "tmpfs_options." + dir
		check(slices.Contains(s.Tmpfs, dir), key, "", "this directory is not in tmpfs: add it there")
		for option := range strings.SplitSeq(s.TmpfsOptions[dir], ",") {
			check(tmpfsOptionRE.MatchString(option), key, strconv.Quote(option), "mount options such as size=1g,mode=1777,uid=1000,exec")
		}
	}
}
