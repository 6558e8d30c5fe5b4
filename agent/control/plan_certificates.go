package control

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
)

// planCertificates returns the names to order certificates for now, the actions that remove unused
// certificates, and the time until the next check.
func planCertificates(v *fsm.State, now int64) (orders []string, removals []Action, recheckIn time.Duration) {
	recheckIn = certificateInterval
	wanted := v.ACMENames(now)
	for _, name := range wanted {
		c, exists := v.Certificate(name)
		switch {
		case v.ACME.Directory == "", !exists && len(v.Certificates) >= fsm.MaxCertificates:
		case v.ACME.NextOrder(c) <= now:
			orders = append(orders, name)
		default:
			recheckIn = min(recheckIn, time.Duration(v.ACME.NextOrder(c)-now)*time.Millisecond)
		}
	}

	for _, c := range v.Certificates {
		if at := c.Pair.ExpiringAt(); c.Uploaded && at > now {
			recheckIn = min(recheckIn, time.Duration(min(at-now, recheckIn.Milliseconds()+1))*time.Millisecond)
		}

		// Keep a certificate that is still valid: the service may come back, and servers issue only
		// a few per week.
		automatic := !c.Uploaded && !c.Requested
		hasNoValidPair := c.Pair.Until <= now
		retryDue := c.RetryAt <= now
		if automatic && hasNoValidPair && retryDue && !containsSorted(wanted, c.Names[0]) {
			removals = append(removals, Action{fsm.RemoveCertificate{Names: c.Names, Reason: "no service uses this name"},
				"certificate is unused"})
		}
	}

	return previewOrdersLast(v, orders), limitActions(removals), recheckIn
}

// serverUnavailable reports whether err means that the ACME server accepts no orders for any name.
func serverUnavailable(err error) bool {
	var e interface{ ServerUnavailable() bool }
	return errors.As(err, &e) && e.ServerUnavailable()
}

// containsSorted reports whether a sorted list contains name.
func containsSorted(names []string, name string) bool {
	_, found := slices.BinarySearch(names, name)
	return found
}

// orderBackoff returns the wait after the nth consecutive failed order. Public servers allow five
// failures per name each hour, and this schedule causes at most four.
func orderBackoff(n int) time.Duration {
	delays := [...]time.Duration{time.Minute, 5 * time.Minute, 30 * time.Minute, time.Hour, 2 * time.Hour, 4 * time.Hour, 8 * time.Hour}
	if n > len(delays) {
		return 12 * time.Hour
	}
	return delays[max(n, 1)-1]
}

// interruptedOrderBackoff returns the wait after the nth consecutive order if the leader did not
// finish it. The next leader retries immediately, but only for the first attempts.
func interruptedOrderBackoff(n int) time.Duration {
	if n < 3 {
		return 0
	}
	return orderBackoff(n)
}

// beginOrderCommand returns the command that starts an order.
func beginOrderCommand(v *fsm.State, name string, now int64) fsm.BeginOrder {
	c, _ := v.Certificate(name)
	b := fsm.BeginOrder{Name: name, Tries: c.Tries + 1}
	if wait := interruptedOrderBackoff(b.Tries); wait > 0 {
		b.RetryAt = now + wait.Milliseconds()
	}
	return b
}

// failedOrderCommand returns the command that ends a failed order.
func failedOrderCommand(b fsm.BeginOrder, now int64, wait time.Duration, err error) fsm.EndOrder {
	return fsm.EndOrder{Name: b.Name, RetryAt: now + max(wait, orderBackoff(b.Tries)).Milliseconds(),
		Reason: fsm.ShortenReason(fmt.Sprint(err), len(b.Name)+2)}
}
