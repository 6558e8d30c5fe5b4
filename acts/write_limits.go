package acts

import (
	"cmp"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"
)

// writeLimit limits one kind of write, with accounts. The numbers stop a script, but no person.
type writeLimit struct {
	what       string
	perUser    int64 // 0 if the write needs no session
	perAddress int64 // much higher, because a whole school may share one address; 0 if it is unknown
	window     time.Duration
}

var (
	signUpLimit   = writeLimit{"sign-ups", 0, 300, time.Hour}
	categoryLimit = writeLimit{"new categories", 30, 300, time.Hour}
	uploadLimit   = writeLimit{"new acts", 100, 2000, 10 * time.Minute}
	editLimit     = writeLimit{"votes and edits", 600, 12000, 10 * time.Minute}
	// passwordLimit counts right passwords too, so that one user cannot keep the hasher busy.
	passwordLimit = writeLimit{"sign-ins", 30, 500, attemptWindow}
)

func (l writeLimit) userKey(username string) string { return hashKey(l.what + " by " + username) }

// limitError is sent to the client as 429.
type limitError struct {
	reason string
	wait   time.Duration
}

func (e *limitError) seconds() int { return int(math.Ceil(e.wait.Seconds())) }

func (e *limitError) Error() string {
	return fmt.Sprintf("%s; try again in %d seconds", e.reason, e.seconds())
}

// limitWrite counts a write in the database, so that all processes share the limit. It returns a
// limitError if the write must not be made. Without accounts there are no limits.
func (s *Service) limitWrite(r *http.Request, username string, l writeLimit) error {
	if !s.accounts {
		return nil
	}

	var limits []attemptLimit
	if l.perUser > 0 {
		limits = append(limits, attemptLimit{l.userKey(username), l.perUser, l.window})
	}
	if l.perAddress > 0 {
		limits = append(limits, attemptLimit{hashKey(l.what + " from " + clientNetwork(r)), l.perAddress, l.window})
	}

	wait, err := s.store.countAttempt(r.Context(), limits, time.Now())
	if err != nil || wait == 0 {
		return err
	}
	return &limitError{"there have been too many " + l.what + " from you or your network", wait}
}

// clientNetwork returns the client's address as the proxies report it, without what a client can
// choose: the host part of an IPv6 address, and the start of X-Forwarded-For. Behind a load balancer,
// that header ends with the addresses of the client and of the load balancer.
func clientNetwork(r *http.Request) string {
	peer, _, _ := net.SplitHostPort(r.RemoteAddr)
	hops := strings.Split(cmp.Or(r.Header.Get("X-Forwarded-For"), peer), ",")
	text := strings.TrimSpace(hops[max(0, len(hops)-2)])

	addr, err := netip.ParseAddr(text)
	if err != nil || addr.Unmap().Is4() {
		return text
	}
	return netip.PrefixFrom(addr, 64).Masked().String()
}
