package compose

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// ignoredAsBefore is the note on a setting that earlier releases ignored, for a service that keeps
// their defaults. Applying it would replace the containers although the file has not changed. key
// is the key of x-orch that applies it.
func (cr *converter) ignoredAsBefore(key string) string {
	if !cr.upgraded() {
		return "ignored until the cluster is upgraded: after 'orchctl upgrade --finish', set " + key + " under x-orch and apply this file again"
	}
	return "ignored, as by the release that added the service: set " + key + " under x-orch, which replaces its containers"
}

// convertDockerOptions converts the keys that appspec.ComposeLevel passes to Docker.
func (cr *converter) convertDockerOptions(s types.ServiceConfig, d specDraft, at func(...string) int) {
	set := func(key string, present bool, value any) {
		switch {
		case !present:
		case cr.keepsEarlierDefaults(s.Name):
			cr.addNote(cr.ignoredAsBefore(key), "services", s.Name, key)
		default:
			d.set(at(key), value, key)
		}
	}

	var hosts []string
	for _, name := range slices.Sorted(maps.Keys(s.ExtraHosts)) {
		for _, address := range s.ExtraHosts[name] {
			hosts = append(hosts, name+":"+address)
		}
	}

	search := slices.DeleteFunc(slices.Clone(s.DNSSearch), func(domain string) bool { return domain == "" || domain == "." })
	set("extra_hosts", len(hosts) > 0, hosts)
	set("dns_search", len(search) > 0, search)
	set("group_add", len(s.GroupAdd) > 0, s.GroupAdd)
	set("tty", s.Tty, true)
	set("stdin_open", s.StdinOpen, true)
	set("sysctls", len(s.Sysctls) > 0, map[string]string(s.Sysctls))
	set("entrypoint", s.Entrypoint != nil && len(s.Entrypoint) == 0, []string{""})
	cr.convertSecurityOptions(s, d, at)
}

// convertSecurityOptions honours no-new-privileges. The other options loosen or replace the engine's
// security profiles, which protect the node from those who can deploy.
func (cr *converter) convertSecurityOptions(s types.ServiceConfig, d specDraft, at func(...string) int) {
	earlier, allowSetuid := cr.keepsEarlierDefaults(s.Name), true
	for i, option := range s.SecurityOpt {
		name, value := option, "true"
		if end := strings.IndexAny(option, ":="); end >= 0 {
			name, value = option[:end], option[end+1:]
		}

		key := []string{"services", s.Name, "security_opt", strconv.Itoa(i)}
		disablesProfile := value == "unconfined" && (name == "seccomp" || name == "apparmor")
		switch {
		case name == "no-new-privileges":
			set, err := strconv.ParseBool(value)
			allowSetuid = !set
			if err != nil && !earlier {
				cr.addError("expected no-new-privileges:true or no-new-privileges:false, got "+strconv.Quote(option), key...)
			}
		case value == "builtin" || value == "docker-default":
		case earlier || name == "label" || disablesProfile:
			// These are usually workarounds for old engines or for directories of the host.
			cr.addNote("ignored: containers run with the engine's default security profiles", key...)
		default:
			cr.addError("containers run with the engine's default security profiles, which protect the node; "+overrideAdvice, key...)
		}
	}

	if allowSetuid && !earlier {
		d.set(at("security_opt"), true, "allow_setuid")
	}
}
