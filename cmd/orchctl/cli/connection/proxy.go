package connection

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"

	"golang.org/x/net/http/httpproxy"

	"orch/agent/api"
)

// proxiedAddrs returns the proxy in $HTTPS_PROXY, and the addresses that $NO_PROXY leaves to it. It
// returns none if b already uses a proxy or ssh.
func (b *Bundle) proxiedAddrs(addrs ...string) (proxy *url.URL, proxied []string) {
	proxyFor := httpproxy.FromEnvironment().ProxyFunc()
	for _, addr := range addrs {
		u, _ := proxyFor(&url.URL{Scheme: "https", Host: addr}) // it fails only for http
		if u != nil && b.proxy == nil && len(b.SSH) == 0 {
			proxy, proxied = u, append(proxied, addr)
		}
	}
	return proxy, proxied
}

// clientByProxy is the second attempt, after directErr. Scripts with a $HTTPS_PROXY for other programs
// therefore connect directly. IP addresses come before names, because each leads to only one node.
func (a *Connector) clientByProxy(ctx context.Context, b Bundle, addrs []string, directErr error) (*api.Client, error) {
	if b.proxy, addrs = b.proxiedAddrs(addrs...); len(addrs) == 0 {
		return nil, directErr
	}
	resolved, _ := ResolveAddrs(ctx, addrs) // perhaps only the proxy can resolve names
	addrs = append(resolved, slices.DeleteFunc(addrs, func(s string) bool { return slices.Contains(resolved, s) })...)
	c, failures, err := b.firstHealthy(ctx, addrs)
	if c == nil {
		return nil, cmp.Or(err, errors.Join(directErr, errors.Join(failures...)))
	}
	a.ActiveBundle = &b
	return c, nil
}

// clientForAddr returns a client for the node that the user has chosen, even if it does not respond yet.
func (a *Connector) clientForAddr(ctx context.Context, b *Bundle, addr string) (*api.Client, error) {
	a.ActiveBundle = b
	if proxy, _ := b.proxiedAddrs(addr); proxy != nil {
		if c, _, err := b.firstHealthy(ctx, []string{addr}); c != nil || err != nil {
			return c, err
		}
		c, err := a.clientByProxy(ctx, *b, []string{addr}, nil)
		if err == nil {
			return c, nil
		}
		fmt.Fprintf(a.Stderr, "warning: %v\n", err)
	}
	return b.Client(addr)
}

// dialByProxy connects to a node through a CONNECT tunnel, in which the proxy sees only TLS.
func dialByProxy(ctx context.Context, proxy *url.URL, addr string, config *tls.Config) (_ *tls.Conn, err error) {
	ctx, cancel := context.WithTimeout(ctx, publicTimeout)
	defer cancel()
	defer func() {
		if err != nil { // "dial" tells callers that no request was sent
			err = &net.OpError{Op: "dial", Err: fmt.Errorf("through $HTTPS_PROXY %s: %w", proxy.Host, err)}
		}
	}()

	port, ok := map[string]string{"http": "80", "https": "443"}[proxy.Scheme]
	if !ok {
		return nil, fmt.Errorf("unsupported scheme %q: expected http or https", proxy.Scheme)
	}

	raw, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(proxy.Hostname(), cmp.Or(proxy.Port(), port)))
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, func() { raw.Close() })()

	tunnel := raw
	if proxy.Scheme == "https" {
		tunnel = tls.Client(raw, &tls.Config{ServerName: proxy.Hostname()})
	}

	conn := tls.Client(tunnel, config)
	if err = requestTunnel(tunnel, addr, proxy.User); err == nil {
		err = conn.HandshakeContext(ctx)
	}
	if err != nil {
		raw.Close()
		return nil, cmp.Or(ctx.Err(), err)
	}

	return conn, nil
}

func requestTunnel(conn net.Conn, addr string, user *url.Userinfo) error {
	req := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: addr}, Host: addr, Header: http.Header{}}
	if user != nil {
		password, _ := user.Password()
		login := base64.StdEncoding.EncodeToString([]byte(user.Username() + ":" + password))
		req.Header.Set("Proxy-Authorization", "Basic "+login)
	}
	if err := req.Write(conn); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), req) // reads no further, because a TLS client speaks first
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("the proxy responded with %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return err
}
