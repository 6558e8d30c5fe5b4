package agent

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"orch/agent/api"
	"orch/proxy"
)

// httpsListener opens the port of TLS as soon as the cluster has a certificate to show there, where
// none is open by the files that the node was told of.
type httpsListener struct {
	cfg   Config
	views *Views
	proxy *proxy.Proxy
	log   *slog.Logger

	mu     sync.Mutex
	reason string // why the port can not be opened
	since  time.Time
}

// listenRetryInterval is the wait between two tries to open a port that somebody else has.
const listenRetryInterval = 5 * time.Second

// run opens the port by open, and returns when the proxy has it.
func (h *httpsListener) run(ctx context.Context, open func(addr string) (net.Listener, error)) error {
	addr := h.cfg.Requests.TLSAddr
	if h.cfg.Requests.TLSCert != "" || addr == tlsOff {
		return nil
	}
	changed, end := h.views.Subscribe()
	defer end()
	inherited, err := h.cfg.Sockets.Listen(addr) // by the service manager, and then whoever connects is answered
	if inherited != nil && err == nil {
		inherited.Close()
	}
	for inherited == nil && len(h.views.view().Certificates) == 0 {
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
	secure, err := proxy.Secure(l, "", "")
	if err != nil {
		return errors.Join(err, l.Close())
	}
	if err := h.proxy.Also(ctx, secure); err != nil {
		return nil // the node ends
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
		h.log.Warn("TLS is not served; it is tried again", "reason", err)
	}
}

// impairments says that the port can not be had.
func (h *httpsListener) impairments() []api.Impairment {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.reason == "" {
		return nil
	}
	return []api.Impairment{{What: "https", Reason: h.reason, Since: h.since,
		Meaning: "requests over http are served, and nobody is sent to https here; stop what uses the port, choose another with --tls-addr, or have none with --tls-addr off"}}
}
