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
	"orch/agent/host/systemd"
	"orch/proxy"
)

// Listener opens the TLS port as soon as the cluster has a certificate or serves the API there,
// unless --tls-cert has opened it already.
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

// Run opens the port with open. Only 'api public off' closes it again, if there is no certificate.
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

	var l net.Listener
	// 'api public off' may have been committed while orchd restarted and systemd kept the port.
	for wasPublic := h.Views.Saved != nil && h.Views.Saved.PublicAPI.Enabled; ; {
		v := h.Views.View()
		var retry <-chan time.Time
		needed := inherited != nil || len(v.Certificates) > 0 || v.PublicAPI.Enabled
		switch {
		case l == nil && needed:
			l, err = open(h.Addr)
			h.recordResult(err)
			if err != nil {
				l, retry = nil, time.After(listenRetryInterval)
				break
			}

			inherited = nil
			if err := h.addToProxy(ctx, l); err != nil {
				return err
			}

			wasPublic = wasPublic || v.PublicAPI.Enabled
			if ctx.Err() == nil {
				continue
			}
		case l == nil:
			h.recordResult(nil)
		case wasPublic && !needed && h.Sockets.Release(l): // so that a service can publish the port
			l = nil
			h.Proxy.ForgetTLSListener()
			h.Views.Store.Poke()
			h.Logger.Info("closed the TLS port")
		}

		wasPublic = v.PublicAPI.Enabled
		wake := changed
		if retry != nil {
			wake = nil
		}

		select {
		case <-ctx.Done():
			return nil
		case <-wake:
		case <-retry:
		}
	}
}

func (h *Listener) addToProxy(ctx context.Context, l net.Listener) error {
	secure, err := proxy.NewTLSListener(l, "", "", nil)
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
