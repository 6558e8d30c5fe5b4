package specfile

import (
	"strings"

	"golang.org/x/net/idna"

	"orch/fsm"
)

// normalizeHosts converts the hosts of a spec to the form that clients send: lower case, without a
// trailing dot, and in Punycode (münchen.example becomes xn--mnchen-3ya.example). Invalid hosts
// are left unchanged, so that validation can quote them.
func normalizeHosts(spec fsm.Spec) fsm.Spec {
	var hosts []string // do not modify the caller's slice
	for _, typed := range spec.Hosts {
		if sent := normalizeHost(typed); fsm.ValidHost(sent) {
			typed = sent
		}
		hosts = append(hosts, typed)
	}
	spec.Hosts = hosts
	return spec
}

func normalizeHost(typed string) string {
	host := strings.TrimSpace(typed)
	if strings.IndexFunc(host, func(r rune) bool { return r > '~' }) >= 0 {
		name, wild := strings.CutPrefix(host, "*.")
		ascii, err := idna.Lookup.ToASCII(name)
		if err != nil {
			return typed
		}
		if host = ascii; wild {
			host = "*." + ascii
		}
	}
	return fsm.NormalHost(host)
}
