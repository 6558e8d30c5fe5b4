package scope

import (
	"slices"

	"orch/fsm"
	"orch/fsm/appspec"
)

// checkCertificates refuses a spec whose project could never get one of its certificates.
func (a Access) checkCertificates(spec appspec.Spec) error {
	for _, host := range spec.CertificateHosts() {
		if _, found := a.full.MountedCertificate(spec.Project, host, a.full.Stamp); found {
			continue
		}
		if reason := a.full.WithheldKeyObstacle(spec.Project, host); reason != "" {
			return forbidden("service %s cannot get the certificate for %s: %s", spec.Name, host, reason)
		}
	}

	if len(spec.Certificates) == 0 { // its containers are replaced
		return nil
	}
	return a.checkHeldKeys(spec.Name) // a check of the new spec could read the key in the present containers
}

// checkHeldKeys refuses a service whose containers may still have a key from before the project had scoped users.
func (a Access) checkHeldKeys(service string) error {
	sv, _ := a.View.Service(service)
	for _, row := range a.View.Rows(service) {
		for _, host := range sv.SpecOf(row).CertificateHosts() {
			if a.full.MayHoldWithheldKey(sv.Spec.Project, host, row) {
				return forbidden("service %s may still have a key that is valid beyond the hosts of project %s: "+
					"run 'orchctl restart %[1]s' once %[3]s has a certificate of its own", service, sv.Spec.Project, host)
			}
		}
	}
	return nil
}

// seesCertificate shows the certificates of the scope's hosts. Of those that cover a host in Spec.Certificates, it
// shows exactly the ones that the service can get, so that the view tells what the service waits for.
func (a Access) seesCertificate(c fsm.Certificate) bool {
	for _, sv := range a.View.Services {
		hosts := sv.Spec.CertificateHosts()
		if i := slices.IndexFunc(hosts, c.Covers); i >= 0 {
			return !a.full.WithholdsKey(sv.Spec.Project, hosts[i], c)
		}
	}
	return all(c.Names, a.allowsHost)
}
