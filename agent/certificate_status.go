package agent

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// impairedCertificates reports the names that have no certificate, or soon will have none.
func impairedCertificates(v *fsm.State, now time.Time) (out []api.Impairment) {
	ordered := v.ACMENames(now.UnixMilli())
	for _, c := range v.Certificates {
		name, pair := strings.Join(c.Names, ", "), c.ACMEPair()
		until := time.UnixMilli(pair.Until)
		wanted, hasACME := len(c.Names) == 1 && slices.Contains(ordered, name), v.ACME.Directory != ""
		switch {
		case wanted && !hasACME && pair.Until > 0 && now.UnixMilli() > pair.ExpiringAt():
			out = append(out, api.Impairment{What: "https", Reason: fmt.Sprintf("the certificate for %s ends at %s, and no ACME server is asked for another", name, until.Format(time.DateTime)), Since: time.UnixMilli(pair.ExpiringAt()),
				Meaning: "'orchctl cert auto letsencrypt' has one made, 'orchctl cert put' takes your own"})
		case wanted && hasACME && c.Reason != "":
			what := "there is none for " + name
			if until.After(now) {
				what = fmt.Sprintf("that for %s ends at %s and is not renewed", name, until.Format(time.DateTime))
			} else if c.Own {
				what = "no replacement for your own certificate for " + name
			}
			out = append(out, api.Impairment{What: "https", Reason: what + ": " + c.Reason, Since: time.UnixMilli(c.TriedAt),
				Meaning: fmt.Sprintf("it is ordered again by itself at %s; %s has to lead to these nodes, with port 80 open to all. 'orchctl cert order %s' tries at once", time.UnixMilli(v.ACME.NextOrder(c)).Format(time.DateTime), name, c.Names[0])})
		}
		if c.Own && now.UnixMilli() > c.Pair.ExpiringAt() && !hasReplacement(v, c, now.UnixMilli()) {
			out = append(out, api.Impairment{What: "https", Reason: fmt.Sprintf("your own certificate for %s ends at %s", name, time.UnixMilli(c.Pair.Until).Format(time.DateTime)), Since: time.UnixMilli(c.Pair.ExpiringAt()),
				Meaning: "'orchctl cert put' takes its successor; without one, 'orchctl cert rm' lets an ACME server make one, where one is named"})
		}
	}
	return out
}

// hasReplacement reports whether each name of an expiring own certificate has another
// certificate that is not about to expire.
func hasReplacement(v *fsm.State, own fsm.Certificate, now int64) bool {
	for _, name := range own.Names {
		if !slices.ContainsFunc(v.Certificates, func(c fsm.Certificate) bool {
			return c.Covers(name) && (now < c.Pair.ExpiringAt() || now < c.Fallback.ExpiringAt())
		}) {
			return false
		}
	}
	return true
}
