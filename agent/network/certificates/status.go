package certificates

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/fsm"
)

// Impairments reports the names that have no certificate, or soon will have none.
func Impairments(v *fsm.State, now time.Time) (out []api.Impairment) {
	ordered := v.ACMENames(now.UnixMilli())
	for _, c := range v.Certificates {
		name, pair := strings.Join(c.Names, ", "), c.ACMEPair()
		until := time.UnixMilli(pair.Until)
		wanted, hasACME := len(c.Names) == 1 && slices.Contains(ordered, name), v.ACME.Directory != ""
		switch {
		case wanted && !hasACME && pair.Until > 0 && now.UnixMilli() > pair.ExpiringAt():
			out = append(out, api.Impairment{What: "https", Subject: name,
				Reason: fmt.Sprintf("the certificate for %s %s, and no ACME server is configured to renew it",
					name, describeExpiry(pair, now)),
				Since:   time.UnixMilli(pair.ExpiringAt()),
				Meaning: "enable ACME with 'orchctl cert auto letsencrypt', or upload your own certificate with 'orchctl cert put'"})
		case wanted && hasACME && c.Reason != "":
			what := "no certificate for " + name
			if until.After(now) {
				what = fmt.Sprintf("the certificate for %s expires at %s and could not be renewed", name, until.Format(time.DateTime))
			} else if c.Uploaded {
				what = "no replacement for your own certificate for " + name
			}

			needs := name + " must resolve to these nodes, and port 80 must be publicly reachable"
			if usesDNS(v, name) {
				needs = "the token from 'orchctl dns login' must be able to edit its zone"
			}
			out = append(out, api.Impairment{What: "https", Subject: name, Reason: what + ": " + c.Reason, Since: time.UnixMilli(c.TriedAt),
				Meaning: fmt.Sprintf("the order is retried at %s; %s. To retry now, run 'orchctl cert order %s'",
					time.UnixMilli(v.ACME.NextOrder(c)).Format(time.DateTime), needs, c.Names[0])})
		case wanted && pair.Until > 0 && !until.After(now) && !hasReplacement(v, c, now.UnixMilli()):
			out = append(out, api.Impairment{What: "https", Subject: name, Since: until,
				Reason: fmt.Sprintf("the certificate for %s %s, and is not renewed yet",
					name, describeExpiry(pair, now)),
				Meaning: fmt.Sprintf("clients reject it; to order one now, run 'orchctl cert order %s'", name)})
		}

		if err := checkStoredChain(c, now); err != nil && isPreferred(v, c, now.UnixMilli()) {
			out = append(out, api.Impairment{What: "https", Subject: name + "/chain", Reason: err.Error(),
				Meaning: "upload it again with 'orchctl cert put fullchain.pem privkey.pem'"})
		}

		if c.Uploaded && now.UnixMilli() > c.Pair.ExpiringAt() && !hasReplacement(v, c, now.UnixMilli()) {
			out = append(out, api.Impairment{What: "https", Subject: name + "/own",
				Reason:  fmt.Sprintf("your own certificate for %s %s", name, describeExpiry(c.Pair, now)),
				Since:   time.UnixMilli(c.Pair.ExpiringAt()),
				Meaning: "upload a new one with 'orchctl cert put', or remove it with 'orchctl cert rm' so that the ACME server, if one is configured, issues one"})
		}
	}

	return append(out, mountImpairments(v, now)...)
}

func describeExpiry(p fsm.KeyPair, now time.Time) string {
	until := time.UnixMilli(p.Until)
	if until.After(now) {
		return "expires at " + until.Format(time.DateTime)
	}
	return "expired at " + until.Format(time.DateTime)
}

// isPreferred reports whether an uploaded certificate is served for one of its names.
func isPreferred(v *fsm.State, own fsm.Certificate, now int64) bool {
	return slices.ContainsFunc(own.Names, func(name string) bool {
		served, _ := v.PreferredCertificate(name, now)
		return slices.Equal(served.Names, own.Names)
	})
}

// hasReplacement reports whether each name of an expiring certificate has another
// certificate that is not about to expire.
func hasReplacement(v *fsm.State, expiring fsm.Certificate, now int64) bool {
	for _, name := range expiring.Names {
		if !slices.ContainsFunc(v.Certificates, func(c fsm.Certificate) bool {
			return c.Covers(name) && (now < c.Pair.ExpiringAt() || now < c.Fallback.ExpiringAt())
		}) {
			return false
		}
	}
	return true
}
