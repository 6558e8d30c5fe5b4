package control

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"orch/fsm"
)

// planCertificates says for which names certificates are to be ordered now, which are not
// needed any more, and when to look again.
func planCertificates(v *fsm.State, now int64) (orders []string, forget []Action, again time.Duration) {
	again = certificateInterval
	wanted := v.ACMENames(now)
	for _, name := range wanted {
		c, exists := v.Certificate(name)
		switch {
		case v.ACME.Directory == "", !exists && len(v.Certificates) >= fsm.MaxCertificates:
		case v.ACME.NextOrder(c) <= now:
			orders = append(orders, name)
		default:
			again = min(again, time.Duration(v.ACME.NextOrder(c)-now)*time.Millisecond)
		}
	}
	for _, c := range v.Certificates {
		if at := c.Pair.ExpiringAt(); c.Own && at > now {
			again = min(again, time.Duration(min(at-now, again.Milliseconds()+1))*time.Millisecond)
		}
		// One that still holds is kept: the service may come back, and servers give few a week.
		if !c.Own && !c.Asked && c.Pair.Until <= now && c.RetryAt <= now && !containsSorted(wanted, c.Names[0]) {
			forget = append(forget, Action{fsm.RemoveCertificate{Names: c.Names, Reason: "no service answers to that name"}, "nobody needs it"})
		}
	}
	return orders, limitActions(forget), again
}

// serverUnavailable reports whether err says that the ACME server takes no orders for any name.
func serverUnavailable(err error) bool {
	var e interface{ ServerUnavailable() bool }
	return errors.As(err, &e) && e.ServerUnavailable()
}

// containsSorted says whether a name is in a sorted list.
func containsSorted(names []string, name string) bool {
	_, found := slices.BinarySearch(names, name)
	return found
}

// orderBackoff is the wait behind the n-th order in a row that came to nothing. Public servers
// let a name fail five times an hour; this is four at the most.
func orderBackoff(n int) time.Duration {
	pauses := [...]time.Duration{time.Minute, 5 * time.Minute, 30 * time.Minute, time.Hour, 2 * time.Hour, 4 * time.Hour, 8 * time.Hour}
	if n > len(pauses) {
		return 12 * time.Hour
	}
	return pauses[max(n, 1)-1]
}

// interruptedOrderBackoff is the wait behind the n-th order in a row where its leader came to no end with it:
// the next leader goes on at once, but not for ever.
func interruptedOrderBackoff(n int) time.Duration {
	if n < 3 {
		return 0
	}
	return orderBackoff(n)
}

// beginOrderCommand is the command that an order begins with.
func beginOrderCommand(v *fsm.State, name string, now int64) fsm.BeginOrder {
	c, _ := v.Certificate(name)
	b := fsm.BeginOrder{Name: name, Tries: c.Tries + 1}
	if wait := interruptedOrderBackoff(b.Tries); wait > 0 {
		b.RetryAt = now + wait.Milliseconds()
	}
	return b
}

// failedOrderCommand is the command that one ends with that has failed.
func failedOrderCommand(b fsm.BeginOrder, now int64, wait time.Duration, err error) fsm.EndOrder {
	return fsm.EndOrder{Name: b.Name, RetryAt: now + max(wait, orderBackoff(b.Tries)).Milliseconds(), Reason: fsm.Brief(fmt.Sprint(err), len(b.Name)+2)}
}
