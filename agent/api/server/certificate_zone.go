package server

import (
	"fmt"
	"slices"

	"orch/agent/api"
	"orch/fsm"
	"orch/fsm/appspec"
)

// checkZoneKeys lets only an admin give a container the first key for a name in the zones of the DNS login. That login
// gets a certificate even for a name that points elsewhere, so its key could impersonate a server outside the cluster.
// Without the key, such a certificate is of no use. A scoped user is limited to the project's hosts instead.
func checkZoneKeys(v *fsm.State, caller api.Identity, spec appspec.Spec) error {
	if caller.Role.Includes(fsm.RoleAdmin) || caller.Projects != "" {
		return nil
	}

	for i, mount := range spec.Certificates {
		host := appspec.NormalHost(mount.Host)
		if v.DNS.Login.Covers(host) && !isKeyMounted(v, host) {
			return fmt.Errorf("%w: certificates[%d].host: %s is in a zone of 'orchctl dns login', where a name may "+
				"belong to a server outside the cluster: ask an admin to apply service %s once",
				api.ErrForbidden, i, host, spec.Name)
		}
	}
	return nil
}

// isKeyMounted reports whether a service has the key for a host, which the role deploy can then read with exec.
func isKeyMounted(v *fsm.State, host string) bool {
	hasHost := func(mount appspec.CertificateMount) bool { return appspec.NormalHost(mount.Host) == host }
	return slices.ContainsFunc(v.Services, func(sv fsm.Service) bool {
		return slices.ContainsFunc(sv.Spec.Certificates, hasHost)
	})
}
