package pki

import (
	"crypto/x509"
	"time"
)

// RenewAt returns when to renew a certificate: after two thirds of its lifetime, plus up to one
// twelfth scaled by jitter (0 to 1), so that nodes that joined together do not renew together. That
// leaves at least a quarter of the lifetime for retries while the cluster has no leader.
func RenewAt(c *x509.Certificate, jitter float64) time.Time {
	lifetime := c.NotAfter.Sub(c.NotBefore)
	return c.NotBefore.Add(lifetime*2/3 + time.Duration(min(max(jitter, 0), 1)*float64(lifetime/12)))
}

// RenewalDue reports whether a certificate should be renewed. That includes one that is not valid
// yet: it was issued while this host's clock was ahead, and peers would reject it until then.
func RenewalDue(c *x509.Certificate, jitter float64, now time.Time) bool {
	return !now.Before(RenewAt(c, jitter)) || now.Before(c.NotBefore)
}

// NextRenewalDelay returns the delay before the next renewal attempt. It is the time until RenewAt,
// and after that a fraction of the remaining lifetime, but at least a minute.
func NextRenewalDelay(c *x509.Certificate, jitter float64, now time.Time) time.Duration {
	if at := RenewAt(c, jitter); now.Before(at) {
		return at.Sub(now)
	}
	return max(c.NotAfter.Sub(now)/100, minRenewRetry)
}

// minRenewRetry is the minimum delay between renewal attempts.
const minRenewRetry = time.Minute
