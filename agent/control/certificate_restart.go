package control

import "orch/fsm"

// certificateRestartReason is why a row is restarted for a certificate that it cannot reload.
const certificateRestartReason = "restarting for its new certificate"

// mustLoadCertificate reports whether a row is restarted, as in an update, because its certificate has changed.
func mustLoadCertificate(v *fsm.State, sv fsm.Service, row fsm.Container) bool {
	return row.CertificateChanged && mayRenewUnchanged(v, sv, row)
}
