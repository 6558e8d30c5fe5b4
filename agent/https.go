package agent

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"orch/agent/api"
	"orch/agent/cluster"
	"orch/proxy"
)

// httpsListener opens the TLS port as soon as the cluster has a certificate, unless --tls-cert has
// opened it already.
type httpsListener struct {
	cfg   Config
	views *cluster.Views
	proxy *proxy.Proxy
	log   *slog.Logger

	mu     sync.Mutex
	reason string // why the port cannot be opened
	since  time.Time
}

// listenRetryInterval is the wait before another attempt to open a port that is in use.
const listenRetryInterval = 5 * time.Second

// run opens the port with open, and returns when the proxy serves it.
func (h *httpsListener) run(ctx context.Context, open func(addr string) (net.Listener, error)) error {
	addr := h.cfg.Requests.TLSAddr
	if h.cfg.Requests.TLSCert != "" || addr == tlsOff {
		return nil
	}
	changed, unsubscribe := h.views.Subscribe()
	defer unsubscribe()
	inherited, err := h.cfg.Sockets.Listen(addr) // a port that systemd has opened is served at once, so that clients do not hang
	if inherited != nil && err == nil {
		inherited.Close()
	}
	for inherited == nil && len(h.views.View().Certificates) == 0 {
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
	for {
		l, err := open(addr)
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

func (h *httpsListener) addToProxy(ctx context.Context, l net.Listener) error {
	secure, err := proxy.NewTLSListener(l, "", "")
	if err != nil {
		return errors.Join(err, l.Close())
	}
	if err := h.proxy.AddListener(ctx, secure); err != nil {
		return nil // the node is stopping
	}
	h.log.Info("serving requests over TLS", "addr", l.Addr())
	return nil
}

func (h *httpsListener) recordResult(err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case err == nil:
		h.reason = ""
	case h.reason == "":
		h.reason, h.since = err.Error(), time.Now()
		h.log.Warn("failed to open the TLS port; retrying", "reason", err)
	}
}

// impairments returns an impairment if the port cannot be opened.
func (h *httpsListener) impairments() []api.Impairment {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.reason == "" {
		return nil
	}
	return []api.Impairment{{What: "https", Reason: h.reason, Since: h.since,
		Meaning: "HTTP requests are served, and this node does not redirect them to HTTPS; stop what uses the port, choose another with --tls-addr, or disable TLS with --tls-addr off"}}
}
