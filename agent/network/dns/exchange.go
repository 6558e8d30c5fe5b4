package dns

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// tsigFudge is the allowed clock skew between this host and the server, in seconds (RFC 8945, 10).
const tsigFudge = 300

// exchange sends a signed message to the server and requires a signed response.
func (n *Name) exchange(ctx context.Context, m *dns.Msg) (*dns.Msg, error) {
	k, err := readKey(n.keyFile)
	if err != nil {
		return nil, err
	}

	m.SetTsig(k.name, k.algorithm, tsigFudge, time.Now().Unix())
	c := &dns.Client{Net: "tcp", Timeout: queryTimeout, TsigSecret: map[string]string{k.name: k.secret}}
	r, _, err := c.ExchangeContext(ctx, m, n.server)
	if r != nil { // a rejection is more informative than its bad or missing signature
		if reason := n.rejectionReason(r, k); reason != "" {
			return nil, fmt.Errorf("server %s: %s", n.server, reason)
		}
	}
	if err == nil && r.IsTsig() == nil {
		err = errors.New("response is not signed")
	}
	if err != nil {
		return nil, fmt.Errorf("server %s: %w", n.server, err)
	}

	return r, nil
}

// rejectionReason explains why the server rejected a request and how to fix it. It returns "" if
// the request was not rejected.
func (n *Name) rejectionReason(r *dns.Msg, k tsigKey) string {
	name, keyName := strings.TrimSuffix(n.name, "."), strings.TrimSuffix(k.name, ".")
	if t := r.IsTsig(); t != nil {
		switch t.Error {
		case dns.RcodeBadKey:
			return fmt.Sprintf("key %s was rejected: check that the server has the key in %s and allows it to update %s",
				keyName, n.keyFile, name)
		case dns.RcodeBadSig:
			return fmt.Sprintf("the secret of key %s in %s does not match the server's", keyName, n.keyFile)
		case dns.RcodeBadTime:
			return "its clock differs from this host's by more than five minutes"
		}
	}

	switch r.Rcode {
	case dns.RcodeSuccess, dns.RcodeNameError: // NXDOMAIN means that the name does not exist yet
		return ""
	case dns.RcodeRefused, dns.RcodeNotAuth:
		return fmt.Sprintf("request refused: check that the server is authoritative for %s and allows key %s to update it", name, keyName)
	case dns.RcodeNXRrset, dns.RcodeYXRrset:
		return name + " has changed since it was read"
	}

	return "responded with " + dns.RcodeToString[r.Rcode]
}
