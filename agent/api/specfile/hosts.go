package specfile

import (
	"slices"
	"strings"

	"golang.org/x/net/idna"

	"orch/fsm/appspec"
)

// normalizeHosts converts the hosts of a spec to the form that clients send: lower case, without a
// trailing dot, and in Punycode (münchen.example becomes xn--mnchen-3ya.example). Invalid hosts
// are left unchanged, so that validation can quote them.
func normalizeHosts(spec appspec.Spec) appspec.Spec {
	var hosts []string // do not modify the caller's slice
	for _, host := range spec.Hosts {
		if normalized := normalizeHost(host); appspec.ValidHost(normalized) {
			host = normalized
		}
		hosts = append(hosts, host)
	}
	spec.Hosts = hosts

	spec.Certificates = slices.Clone(spec.Certificates)
	for i, c := range spec.Certificates {
		if normalized := normalizeHost(c.Host); appspec.ValidHost(normalized) {
			spec.Certificates[i].Host = normalized
		}
	}
	return spec
}

func normalizeHost(input string) string {
	host := strings.TrimSpace(input)
	const maxBytes = 4096 // far above any valid name; encoding one takes quadratic time
	if len(host) > maxBytes {
		return input
	}
	if strings.IndexFunc(host, func(r rune) bool { return r > '~' }) >= 0 {
		name, wildcard := strings.CutPrefix(host, "*.")
		ascii, err := idna.Lookup.ToASCII(name)
		if err != nil {
			return input
		}
		host = ascii
		if wildcard {
			host = "*." + ascii
		}
	}
	return appspec.NormalHost(host)
}
