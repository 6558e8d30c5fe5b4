package fsm

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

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
	groupRE       = regexp.MustCompile(`^` + accountPattern + `$`)
	domainRE      = regexp.MustCompile(`^[A-Za-z0-9_.][A-Za-z0-9_.-]{0,252}$`)
	sysctlValueRE = regexp.MustCompile(`^[0-9][0-9 \t,-]{0,199}$`)
	// hostAddressRE checks only the characters of an IPv6 address, and leaves the rest to Docker.
	hostAddressRE = regexp.MustCompile(`^((25[0-5]|(2[0-4]|1\d|[1-9]?)\d)(\.(25[0-5]|(2[0-4]|1\d|[1-9]?)\d)){3}|` +
		`([0-9A-Fa-f]{0,4}:){2,8}[0-9A-Fa-f.]{0,15})$`)
	// tmpfsOptionRE leaves out the options that Docker accepts to make a bind mount or to change
	// mount propagation.
	tmpfsOptionRE = regexp.MustCompile(`^(defaults|rw|ro|(no)?(exec|suid|dev|atime|diratime|relatime|strictatime)|a?sync|` +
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
