package certificates

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/agent/systemd"
	"orch/proxy"
)

// Listener opens the TLS port as soon as the cluster has a certificate, unless --tls-cert has
// opened it already.
type Listener struct {
	Addr    string // empty if the port is not to be opened
	Sockets systemd.Sockets
	Views   *cluster.Views
	Proxy   *proxy.Proxy
	Logger  *slog.Logger

	mu     sync.Mutex
	reason string // why the port cannot be opened
	since  time.Time
}

// listenRetryInterval is the wait before another attempt to open a port that is in use.
const listenRetryInterval = 5 * time.Second

// Run opens the port with open, and returns when the proxy serves it.
func (h *Listener) Run(ctx context.Context, open func(addr string) (net.Listener, error)) error {
	if h.Addr == "" {
		return nil
	}
	changed, unsubscribe := h.Views.Subscribe()
	defer unsubscribe()
	inherited, err := h.Sockets.Listen(h.Addr) // a port that systemd has opened is served at once, so that clients do not hang
	if inherited != nil && err == nil {
		inherited.Close()
	}
	for inherited == nil && len(h.Views.View().Certificates) == 0 && !h.Views.View().PublicAPI.Enabled {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
	for {
		l, err := open(h.Addr)
		h.recordResult(err)
		if err == nil {
			return h.addToProxy(ctx, l)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(listenRetryInterval):
		}
	}
}

func (h *Listener) addToProxy(ctx context.Context, l net.Listener) error {
	secure, err := proxy.NewTLSListener(l, "", "")
	if err != nil {
		return errors.Join(err, l.Close())
	}
	if err := h.Proxy.AddListener(ctx, secure); err != nil {
		return nil // the node is stopping
	}
	h.Views.Store.Poke() // a published port may have to close
	h.Logger.Info("serving requests over TLS", "addr", l.Addr())
	return nil
}

func (h *Listener) recordResult(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case err == nil:
		h.reason = ""
	case h.reason == "":
		h.reason, h.since = err.Error(), time.Now()
		h.Logger.Warn("failed to open the TLS port; retrying", "reason", err)
	}
}

// Impairments returns an impairment if the port cannot be opened.
func (h *Listener) Impairments() []api.Impairment {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.reason == "" {
		return nil
	}
	return []api.Impairment{{What: "https", Reason: h.reason, Since: h.since,
		Meaning: "HTTP requests are served, and this node does not redirect them to HTTPS; stop what uses the port, choose another with --tls-addr, or disable TLS with --tls-addr off"}}
}
