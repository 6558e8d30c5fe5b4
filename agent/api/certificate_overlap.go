package api

import (
	"fmt"
	"slices"
	"strings"

	"orch/agent/internal/plan"
	"orch/fsm"
)

// CertificateOverride is a name that an uploaded certificate covers, but for which another uploaded
// certificate is served.
type CertificateOverride struct {
	Name string   `json:"name"`
	By   []string `json:"by"` // the names of the certificate that is served
}

// certificateOverrides lists the names for which c is not served at now (ms). A certificate that
// lists a name exactly always wins over a wildcard.
func certificateOverrides(v *fsm.State, c fsm.Certificate, now int64) (out []CertificateOverride) {
	if !c.Own || c.Pair.Until <= now {
		return nil
	}
	var shared []string
	for _, other := range v.Certificates {
		if other.Own && !slices.Equal(other.Names, c.Names) {
			shared = append(shared, slices.DeleteFunc(slices.Clone(other.Names), func(name string) bool { return !c.Covers(name) })...)
		}
	}
	slices.Sort(shared)
	for _, name := range slices.Compact(shared) {
		if served, ok := v.PreferredCertificate(name, now); ok && !slices.Equal(served.Names, c.Names) {
			out = append(out, CertificateOverride{name, served.Names})
		}
	}
	return out
}

// stateAfterPut returns v if it already has the certificate. Otherwise this node is behind the
// leader, and the command is applied to a copy of v.
func stateAfterPut(v *fsm.State, c fsm.PutCertificate) (*fsm.State, error) {
	if stored, _ := v.Certificate(c.Names...); stored.Pair.Key == c.Pair.Key {
		return v, nil
	}
	return plan.Try(v, c)
}

// checkServed returns an error if an older certificate is still served for a name that c lists.
// That happens only before the cluster has finished its upgrade.
func checkServed(c fsm.Certificate, overridden []CertificateOverride) error {
	var names, commands []string
	for _, o := range overridden {
		if slices.Contains(c.Names, o.Name) {
			names = append(names, o.Name)
			commands = append(commands, "'orchctl cert rm "+strings.Join(o.By, " ")+"'")
		}
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(commands)
	return fmt.Errorf("%w: the certificate is stored, but is not served for %s because another one expires no earlier: run %s, or run 'orchctl upgrade --finish' and upload it again",
		fsm.ErrExists, strings.Join(names, ", "), strings.Join(slices.Compact(commands), " and "))
}
