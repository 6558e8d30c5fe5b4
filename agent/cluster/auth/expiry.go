package auth

import (
	"fmt"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// How long before an expiry the status warns of it. A node certificate is renewed a month ahead, so
// a warning means that renewal has failed.
const (
	certificateWarningPeriod = 15 * 24 * time.Hour
	caWarningPeriod          = 365 * 24 * time.Hour
)

// Impairments reports keys that are out of date and certificates that expire soon.
func (m *Manager) Impairments(v *fsm.State, now time.Time) (out []api.Impairment) {
	own := m.live.Get()
	if own == nil {
		return nil
	}

	if _, since, syncErr := m.SyncStatus(); syncErr != nil {
		out = append(out, api.Impairment{What: "keys", Reason: syncErr.Error(), Since: since,
			Meaning: fmt.Sprintf("this node keeps its current keys, and its certificate expires at %s; see docs/troubleshooting.md, 'Expired certificate'",
				own.Cert.NotAfter.Format(time.RFC3339))})
	}

	if left := own.Cert.NotAfter.Sub(now); left < certificateWarningPeriod {
		out = append(out, api.Impairment{What: "certificate",
			Reason:  fmt.Sprintf("it expires at %s", own.Cert.NotAfter.Format(time.RFC3339)),
			Since:   own.Cert.NotAfter.Add(-certificateWarningPeriod),
			Meaning: "after that the other nodes reject this one; it is renewed automatically once this node has caught up: see docs/troubleshooting.md, 'Expired certificate'"})
	}

	cas, err := Authorities(v)
	for i, ca := range cas {
		if err == nil && v.Trust.Authorities[i].Digest == v.Trust.Signer && ca.NotAfter.Sub(now) < caWarningPeriod {
			out = append(out, api.Impairment{What: "CA", Reason: fmt.Sprintf("it expires at %s", ca.NotAfter.Format(time.RFC3339)),
				Since:   ca.NotAfter.Add(-caWarningPeriod),
				Meaning: "run 'orchctl ca rotate' to replace it without downtime"})
		}
	}

	return out
}
