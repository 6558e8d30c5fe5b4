package api

import (
	"fmt"
	"slices"
	"strings"

	"orch/agent/api/plan"
	"orch/fsm"
)

// CertificateOverride is a name that a certificate covers, but for which an uploaded certificate is
// served instead.
type CertificateOverride struct {
	Name string   `json:"name"`
	By   []string `json:"by"` // the names of the certificate that is served
}

// certificateOverrides lists the names for which c is not served at now (ms). A certificate that
// lists a name exactly always wins over a wildcard.
func certificateOverrides(v *fsm.State, c fsm.Certificate, now int64) (out []CertificateOverride) {
	if c.Pair.Until <= now {
		return nil
	}
	if !c.Uploaded {
		return acmeOverrides(v, c.Names[0], now)
	}

	var shared []string
	for _, other := range v.Certificates {
		if other.Uploaded && !slices.Equal(other.Names, c.Names) {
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

// acmeOverrides returns the uploaded certificate that is served instead of the ACME one for a name, if any.
func acmeOverrides(v *fsm.State, name string, now int64) []CertificateOverride {
	_, parent, _ := strings.Cut(name, ".")
	for _, listed := range []string{name, "*." + parent} {
		if served, ok := v.PreferredCertificate(listed, now); ok {
			return []CertificateOverride{{name, served.Names}}
		}
	}
	return nil
}

// stateAfterPut returns v if the command changes nothing in it. Otherwise this node is behind the
// leader, and the command is applied to a copy of v.
func stateAfterPut(v *fsm.State, c fsm.PutCertificate) (*fsm.State, error) {
	next, err := plan.Try(v, c)
	if err != nil || next.Changed != v.Changed {
		return next, err
	}
	return v, nil
}

// checkServed returns an error if another certificate is still served for a name that c lists.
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
	return fmt.Errorf("%w: the certificate is stored, but is not served for %s because another upload has precedence: "+
		"run %s, or run 'orchctl upgrade --finish' and upload it again",
		fsm.ErrExists, strings.Join(names, ", "), strings.Join(slices.Compact(commands), " and "))
}
