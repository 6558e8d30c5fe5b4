package dns

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// tsigFudge is how many seconds the clocks of here and there may differ (RFC 8945, 10).
const tsigFudge = 300

// exchange asks the server, with a signature, and takes no answer that has none.
func (n *Name) exchange(ctx context.Context, m *dns.Msg) (*dns.Msg, error) {
	k, err := readKey(n.keyFile)
	if err != nil {
		return nil, err
	}
	m.SetTsig(k.name, k.algorithm, tsigFudge, time.Now().Unix())
	c := &dns.Client{Net: "tcp", Timeout: queryTimeout, TsigSecret: map[string]string{k.name: k.secret}}
	r, _, err := c.ExchangeContext(ctx, m, n.server)
	if r != nil { // a refusal says more than that its signature is wrong, or missing
		if reason := n.rejectionReason(r, k); reason != "" {
			return nil, fmt.Errorf("server %s: %s", n.server, reason)
		}
	}
	if err == nil && r.IsTsig() == nil {
		err = errors.New("its answer is not signed")
	}
	if err != nil {
		return nil, fmt.Errorf("server %s: %w", n.server, err)
	}
	return r, nil
}

// rejectionReason says why the server does not do what it was asked, and what to mend.
func (n *Name) rejectionReason(r *dns.Msg, k tsigKey) string {
	name, keyName := strings.TrimSuffix(n.name, "."), strings.TrimSuffix(k.name, ".")
	if t := r.IsTsig(); t != nil {
		switch t.Error {
		case dns.RcodeBadKey:
			return fmt.Sprintf("it does not take key %s: see that it has the key of %s, and lets that update %s", keyName, n.keyFile, name)
		case dns.RcodeBadSig:
			return fmt.Sprintf("the secret of key %s in %s is not the server's", keyName, n.keyFile)
		case dns.RcodeBadTime:
			return "its clock and this machine's differ by more than five minutes"
		}
	}
	switch r.Rcode {
	case dns.RcodeSuccess, dns.RcodeNameError: // there is no such name yet
		return ""
	case dns.RcodeRefused, dns.RcodeNotAuth:
		return fmt.Sprintf("it refuses: see that it keeps the zone of %s, and lets key %s update it", name, keyName)
	case dns.RcodeNXRrset, dns.RcodeYXRrset:
		return name + " has changed since it was read"
	}
	return "it answers " + dns.RcodeToString[r.Rcode]
}
