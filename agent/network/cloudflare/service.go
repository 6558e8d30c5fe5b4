// Package cloudflare uses the cluster's Cloudflare token for DNS failover and DNS-01 challenges.
//
// It deletes only the nodes' address records and its own TXT records. It creates an address record
// only to restore one that it has deleted, from a copy that it committed to the state beforehand.
package cloudflare

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/agent/network/failover"
	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	provider   = "cloudflare"
	defaultURL = "https://api.cloudflare.com/client/v4"
	// maxZones keeps failover within the rate limit of 1,200 requests in five minutes.
	maxZones = 15
	// parallelZones limits the zones that are read or changed at once.
	parallelZones = 5
)

// Config connects a Service to its node.
type Config struct {
	State      func() *fsm.State
	ClusterKey func() []byte
	IsLeader   func() bool
	Barrier    func(context.Context) error
	// Propose must fail on a follower.
	Propose func(context.Context, fsm.Command) (any, error)
	// PeerAddresses calls Addresses on another node.
	PeerAddresses func(ctx context.Context, node string) ([]string, error)
	PublicAddrs   []string // from this node's flags
	Logger        *slog.Logger
}

// Service does nothing while the cluster has no login.
type Service struct {
	cfg       Config
	transport http.RoundTripper
	updater   *failover.Updater

	mu     sync.Mutex
	sealed string // the token of client
	client *client

	txtMu     sync.Mutex
	activeTXT map[string]bool // the values of the challenges in progress
}

// New returns a Service. Call Run to start failover.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, transport: http.DefaultTransport, activeTXT: map[string]bool{}}
	t := &failoverTarget{Service: s}
	s.updater = failover.New(failover.Config{Name: provider, Logger: cfg.Logger, HoldDown: failbackDelay, Retry: retryDelay, Timeout: passTimeout}, t, t)
	return s
}

// TokenPurpose binds a sealed token to the API that it is sent to.
func TokenPurpose(l fsm.DNSLogin) string { return "dns " + l.URL }

// clientFor returns the same client for the same login, so that all callers observe a rate limit.
func (s *Service) clientFor(l fsm.DNSLogin) (*client, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.client == nil || s.sealed != l.Token {
		token, err := pki.OpenText(s.cfg.ClusterKey(), TokenPurpose(l), l.Token)
		if err != nil {
			return nil, err
		}
		s.sealed, s.client = l.Token, &client{url: l.URL, token: token, transport: s.transport}
	}
	return s.client, nil
}

var tokenRE = regexp.MustCompile(`^[\w.-]{16,512}$`)

// Login verifies that a token can edit its zones, and seals it.
func (s *Service) Login(ctx context.Context, r api.DNSLoginRequest) (l fsm.DNSLogin, err error) {
	l = fsm.DNSLogin{Provider: r.Provider, URL: strings.TrimSuffix(cmp.Or(r.URL, defaultURL), "/")}
	switch {
	case r.Provider != provider:
		return l, errors.New("unknown DNS provider: expected " + provider)
	case !isSecureURL(l.URL):
		return l, fmt.Errorf("--api-url %q: expected an https URL, or http with a loopback address", r.URL)
	case !tokenRE.MatchString(r.Token):
		return l, errors.New("the token is empty or malformed: expected the whole API token, without a name, quotes or spaces")
	}

	if l.Token, err = pki.SealText(s.cfg.ClusterKey(), TokenPurpose(l), r.Token); err != nil {
		return l, err
	}

	c := &client{url: l.URL, token: r.Token, transport: s.transport}
	if l.Zones, err = selectZones(ctx, c, r.Zones); err != nil {
		return l, err
	}

	// A token cannot read its own permissions, so only a write shows that it may write.
	return l, forEachZone(l.Zones, func(_ int, z fsm.DNSZone) error {
		id, err := s.createTXT(ctx, c, z, "_orch-check."+z.Name, rand.Text())
		if err != nil {
			return err
		}
		return deleteTXT(ctx, c, z, id)
	})
}

// isSecureURL reports whether a token that is sent to a URL stays off the network, or is encrypted.
func isSecureURL(address string) bool {
	u, err := url.Parse(address)
	if err != nil {
		return false
	}
	if u.Scheme == "http" {
		return net.ParseIP(u.Hostname()).IsLoopback()
	}
	return u.Scheme == "https"
}

// selectZones returns the named zones, or without names all active zones of the token.
func selectZones(ctx context.Context, c *client, names []string) ([]fsm.DNSZone, error) {
	zones, err := listAll[fsm.DNSZone](ctx, c, "/zones?status=active&", zonesPerPage)
	if err != nil {
		return nil, err
	}
	named := map[string]bool{}
	for _, name := range names {
		name = appspec.NormalHost(name)
		named[name] = true
		if !slices.ContainsFunc(zones, func(z fsm.DNSZone) bool { return z.Name == name }) {
			return nil, fmt.Errorf("--zone %q: expected an active zone that the token can access", name)
		}
	}
	zones = slices.DeleteFunc(zones, func(z fsm.DNSZone) bool { return len(names) > 0 && !named[z.Name] })
	if len(zones) == 0 || len(zones) > maxZones {
		return nil, fmt.Errorf("the token has %d active zones; expected 1 to %d: edit its zone resources, or select some with --zone", len(zones), maxZones)
	}
	return zones, nil
}

// forEachZone calls do for all zones, even if some fail, and returns the first zone's error.
func forEachZone(zones []fsm.DNSZone, do func(int, fsm.DNSZone) error) error {
	errs := make([]error, len(zones))
	var g errgroup.Group
	g.SetLimit(parallelZones)
	for i, z := range zones {
		g.Go(func() error {
			if err := do(i, z); err != nil {
				errs[i] = fmt.Errorf("zone %s: %w", z.Name, err)
			}
			return nil
		})
	}
	return cmp.Or(g.Wait(), cmp.Or(errs...))
}
