package cloudflare

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"orch/agent/lib/backoff"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	challengeTTL       = 60 // the lowest that every plan allows
	queryTimeout       = 3 * time.Second
	propagationTimeout = 90 * time.Second
	// propagationMargin is for the other sites of an anycast name server, which a node cannot query.
	propagationMargin = 5 * time.Second

	codeNoRecord        = 81044
	codeRecordExists    = 81057
	codeIdenticalRecord = 81058
)

func hasCode(err error, codes ...int) bool {
	e, ok := errors.AsType[*apiError](err)
	return ok && slices.Contains(codes, e.Code)
}

// txtComment marks this cluster's TXT records, so that any later leader can remove them.
func (s *Service) txtComment() string {
	return "temporary record of orch cluster " + s.cfg.State().ClusterID
}

// createTXT returns no ID if the record exists, as it does when an interrupted order is repeated.
func (s *Service) createTXT(ctx context.Context, c *client, z fsm.DNSZone, name, value string) (id string, err error) {
	r := record{Type: "TXT", Name: name, Content: `"` + value + `"`, TTL: challengeTTL, attributes: attributes{Comment: s.txtComment()}}
	if _, err = c.call(ctx, http.MethodPost, recordsPath(z), r, &r); hasCode(err, codeRecordExists, codeIdenticalRecord) {
		return "", nil
	}
	return r.ID, err
}

func deleteTXT(ctx context.Context, c *client, z fsm.DNSZone, id string) error {
	if _, err := c.call(ctx, http.MethodDelete, recordsPath(z)+"/"+id, nil, nil); !hasCode(err, codeNoRecord) {
		return err
	}
	return nil
}

// Present publishes the DNS-01 response for a name, which may be a wildcard, and waits until the
// name servers have it. The caller must call cleanUp, also after an error.
func (s *Service) Present(ctx context.Context, name, value string) (cleanUp func(), err error) {
	login := s.cfg.State().DNS.Login
	z, ok := login.Zone(name)
	if !ok {
		return func() {}, fmt.Errorf("no DNS login covers %s", name)
	}

	c, err := s.clientFor(login)
	if err != nil {
		return func() {}, err
	}

	s.txtMu.Lock()
	s.activeTXT[value] = true
	s.txtMu.Unlock()

	name = "_acme-challenge." + strings.TrimPrefix(name, "*.")
	id, err := s.createTXT(ctx, c, z, name, value)
	if err == nil {
		err = waitForTXT(ctx, z.NameServers, func(server string) (bool, error) { return hasTXT(ctx, server, name, value) })
	}
	if err != nil {
		err = fmt.Errorf("TXT record %s: %w", name, err)
	}

	return func() {
		s.txtMu.Lock()
		delete(s.activeTXT, value)
		s.txtMu.Unlock()
		// Once the term has ended, ctx is done, and the record is left to the next leader.
		if id == "" || deleteTXT(ctx, c, z, id) != nil {
			s.updater.Refresh()
		}
	}, err
}

// removeStaleTXT deletes this cluster's TXT records that no order uses. It holds the lock
// throughout, because a repeated order can have the same value.
func (s *Service) removeStaleTXT(ctx context.Context, c *client, z fsm.DNSZone, live []record) error {
	s.txtMu.Lock()
	defer s.txtMu.Unlock()
	for _, r := range live {
		if r.Type == "TXT" && r.Comment == s.txtComment() && !s.activeTXT[strings.Trim(r.Content, `"`)] && s.cfg.IsLeader() {
			if err := deleteTXT(ctx, c, z, r.ID); err != nil {
				return err
			}
		}
	}
	return nil
}

// waitForTXT waits until all servers have a record. A server that does not respond is given the
// whole time and then trusted, because a firewall may block this node's queries.
func waitForTXT(ctx context.Context, servers []string, query func(server string) (bool, error)) error {
	deadline := time.Now().Add(propagationTimeout)
	for _, server := range servers {
		for found, err := query(server); !found; found, err = query(server) {
			if late := time.Now().After(deadline); late && err == nil {
				return fmt.Errorf("%s does not serve it after %s: check that the name is not delegated to other servers", server, appspec.FormatDuration(propagationTimeout))
			} else if late {
				break
			}
			if !backoff.Sleep(ctx, time.Second) {
				return context.Cause(ctx)
			}
		}
	}
	if !backoff.Sleep(ctx, propagationMargin) {
		return context.Cause(ctx)
	}
	return nil
}

// hasTXT queries an authoritative server, because a resolver would cache the record's absence.
func hasTXT(ctx context.Context, server, name, value string) (bool, error) {
	if _, _, err := net.SplitHostPort(server); err != nil {
		server = net.JoinHostPort(server, "53")
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", server)
	}}
	values, err := resolver.LookupTXT(ctx, name+".")
	if e, ok := errors.AsType[*net.DNSError](err); ok && e.IsNotFound {
		return false, nil
	}
	return slices.Contains(values, value), err
}
