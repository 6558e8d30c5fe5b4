package server

import (
	"fmt"
	"slices"
	"strings"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// checkZoneKeys lets only an admin give a container the first key for a name in the zones of the DNS login. That login
// gets a certificate even for a name that points elsewhere, so its key could impersonate a server outside the cluster.
// So could the key of a wildcard. A scoped user is limited to the project's hosts instead.
func checkZoneKeys(v *fsm.State, caller api.Identity, spec appspec.Spec) error {
	if caller.Role.Includes(fsm.RoleAdmin) || caller.Projects != "" {
		return nil
	}

	for i, mount := range spec.Certificates {
		host := appspec.NormalHost(mount.Host)
		if isKeyMounted(v, host) {
			continue
		}

		if wildcard := wildcardFor(v, host); wildcard != "" {
			return fmt.Errorf("%w: certificates[%d].host: the certificate for %s is valid for all of %s: "+
				"ask an admin to apply service %s once", api.ErrForbidden, i, host, wildcard, spec.Name)
		}
		if v.DNS.Login.Covers(host) {
			return fmt.Errorf("%w: certificates[%d].host: %s is in a zone of 'orchctl dns login', where a name may "+
				"belong to a server outside the cluster: ask an admin to apply service %s once",
				api.ErrForbidden, i, host, spec.Name)
		}
	}
	return nil
}

// wildcardFor returns the name of a wildcard certificate that covers a host, or "".
func wildcardFor(v *fsm.State, host string) string {
	_, domain, _ := strings.Cut(host, ".")
	wildcard := "*." + domain
	if slices.ContainsFunc(v.Certificates, func(c fsm.Certificate) bool { return slices.Contains(c.Names, wildcard) }) {
		return wildcard
	}
	return ""
}

// isKeyMounted reports whether a service has the key for a host, which the role deploy can then read with exec.
func isKeyMounted(v *fsm.State, host string) bool {
	hasHost := func(mount appspec.CertificateMount) bool { return appspec.NormalHost(mount.Host) == host }
	return slices.ContainsFunc(v.Services, func(sv fsm.Service) bool {
		return slices.ContainsFunc(sv.Spec.Certificates, hasHost)
	})
}
