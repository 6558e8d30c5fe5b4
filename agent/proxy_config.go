package agent

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/agent/host/handover"
	"orch/agent/lib/textfile"
	"orch/fsm/appspec"
	"orch/proxy"
)

// ProxyConfig holds the proxy's settings. The comments give the corresponding orchd flags, which
// 'orchd --help' explains.
type ProxyConfig struct {
	TLSAddr        string   // tls-addr: host:port, public; or off
	TLSCert        string   // tls-cert: PEM file, reloaded when it changes
	TLSKey         string   // tls-key: PEM file, reloaded when it changes
	TrustedProxies []string // trusted-proxies: addresses and prefixes
	RedirectHTTP   string   // redirect-http: auto, always or off
	AccessLog      int      // access-log: log one in this many requests; 0 for none

	ProxyProtocolFrom []string // proxy-protocol-from: addresses and prefixes

	MaxConns            int           // max-connections
	MaxInFlight         int           // max-in-flight, per container, from this node
	MaxQueue            int           // max-queue, per service
	MaxHeaderBytes      int           // max-head, bytes
	MaxHeaderFields     int           // max-fields
	MaxTarget           int           // max-target, bytes
	MinBodyRate         int           // min-body-rate, bytes a second
	Hold                time.Duration // hold
	PlannedHold         time.Duration // planned-hold
	DialTimeout         time.Duration // dial-timeout
	HeaderTimeout       time.Duration // head-timeout
	BodyTimeout         time.Duration // body-timeout
	IdleTimeout         time.Duration // idle-timeout
	ResponseIdleTimeout time.Duration // quiet-timeout
	HalfCloseTimeout    time.Duration // gone-after
	MinBodyAfter        time.Duration // min-body-after
}

// defaultProxyConfig returns the defaults of package proxy.
func defaultProxyConfig() ProxyConfig {
	p := proxy.Default()
	return ProxyConfig{
		RedirectHTTP: string(p.Redirects),
		MaxConns:     p.MaxConns, MaxInFlight: p.MaxInFlight, MaxQueue: p.MaxQueue, MaxHeaderBytes: p.MaxHeaderBytes, MaxHeaderFields: p.MaxHeaderFields,
		MaxTarget: p.MaxTarget, MinBodyRate: p.MinBodyRate,
		Hold: p.Hold, DialTimeout: p.DialTimeout, HeaderTimeout: p.HeaderTimeout, BodyTimeout: p.BodyTimeout, IdleTimeout: p.IdleTimeout,
		ResponseIdleTimeout: p.ResponseIdleTimeout, HalfCloseTimeout: p.HalfCloseTimeout, MinBodyAfter: p.MinBodyAfter,
		PlannedHold: p.PlannedHold,
	}
}

// proxyConfig converts the settings for package proxy.
func (c *ProxyConfig) proxyConfig() proxy.Config {
	return proxy.Config{
		TrustedProxies: mustParsePrefixes(c.TrustedProxies), ProxyProtocolFrom: mustParsePrefixes(c.ProxyProtocolFrom),
		Redirects: proxy.RedirectMode(c.RedirectHTTP), AccessLog: c.AccessLog, DrainTimeout: handover.DrainTimeout,
		MaxConns: c.MaxConns, MaxInFlight: c.MaxInFlight, MaxQueue: c.MaxQueue, MaxHeaderBytes: c.MaxHeaderBytes, MaxHeaderFields: c.MaxHeaderFields,
		MaxTarget: c.MaxTarget, MinBodyRate: c.MinBodyRate,
		Hold: c.Hold, DialTimeout: c.DialTimeout, HeaderTimeout: c.HeaderTimeout, BodyTimeout: c.BodyTimeout, IdleTimeout: c.IdleTimeout,
		ResponseIdleTimeout: c.ResponseIdleTimeout, HalfCloseTimeout: c.HalfCloseTimeout, MinBodyAfter: c.MinBodyAfter,
		PlannedHold: c.PlannedHold,
	}
}

func mustParsePrefixes(list []string) []netip.Prefix {
	prefixes, invalid := parsePrefixes(list)
	if len(invalid) > 0 {
		panic(fmt.Sprintf("invalid prefixes %q", invalid)) // checked by Validate
	}
	return prefixes
}

// parsePrefixes parses addresses and prefixes, and also returns the entries that are invalid.
func parsePrefixes(list []string) (out []netip.Prefix, invalid []string) {
	for _, s := range list {
		s = strings.TrimSpace(s)
		p, perr := netip.ParsePrefix(s)
		if a, aerr := netip.ParseAddr(s); aerr == nil {
			p, perr = netip.PrefixFrom(a, a.BitLen()), nil
		}
		if perr != nil {
			invalid = append(invalid, s)
			continue
		}
		if p = p.Masked(); p.Addr().Is4In6() { // peers are compared as IPv4 addresses
			p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
		}
		out = append(out, p)
	}
	return out, invalid
}

// validate reports every invalid setting.
func (c *ProxyConfig) validate(report func(flag, value, want string)) {
	checkPrefixes := func(flag string, list []string) {
		_, invalid := parsePrefixes(list)
		for _, s := range invalid {
			report(flag, s, "expected addresses or prefixes, for example 10.0.0.0/8,192.0.2.1")
		}
	}
	checkPrefixes("trusted-proxies", c.TrustedProxies)
	checkPrefixes("proxy-protocol-from", c.ProxyProtocolFrom)

	// An address copied from 'ip addr' would let its whole network announce any client. Released
	// versions accept this form for --trusted-proxies, so it stays valid there.
	for _, s := range c.ProxyProtocolFrom {
		if p, err := netip.ParsePrefix(strings.TrimSpace(s)); err == nil && p != p.Masked() {
			report("proxy-protocol-from", s, fmt.Sprintf("expected %s for the network, or %s for one address", p.Masked(), p.Addr()))
		}
	}

	if !slices.Contains([]string{string(proxy.RedirectAuto), string(proxy.RedirectAlways), string(proxy.RedirectOff)}, c.RedirectHTTP) {
		report("redirect-http", c.RedirectHTTP, `expected "auto", "always" or "off"`)
	}

	checkInt := func(flag string, v, lowest, highest int) {
		if v < lowest || v > highest {
			report(flag, strconv.Itoa(v), fmt.Sprintf("expected %d to %d", lowest, highest))
		}
	}

	checkInt("access-log", c.AccessLog, 0, 1_000_000_000)
	checkInt("max-connections", c.MaxConns, 1, 1_000_000)
	checkInt("max-in-flight", c.MaxInFlight, 1, 1_000_000)
	checkInt("max-queue", c.MaxQueue, 1, 1_000_000)
	checkInt("max-head", c.MaxHeaderBytes, 1<<10, 1<<20)
	checkInt("max-fields", c.MaxHeaderFields, 8, 10_000)
	checkInt("max-target", c.MaxTarget, 256, 1<<20)
	checkInt("min-body-rate", c.MinBodyRate, 1, 1<<30)

	if c.MaxTarget > c.MaxHeaderBytes {
		report("max-target", strconv.Itoa(c.MaxTarget),
			fmt.Sprintf("the request target is part of the header: expected at most --max-head (%d)", c.MaxHeaderBytes))
	}

	checkDuration := func(flag string, v, lowest, highest time.Duration) {
		if v < lowest || v > highest {
			report(flag, appspec.FormatDuration(v), fmt.Sprintf("expected %s to %s", appspec.FormatDuration(lowest), appspec.FormatDuration(highest)))
		}
	}
	checkDuration("hold", c.Hold, time.Millisecond, time.Minute)

	if c.PlannedHold != 0 { // 0 means the default
		checkDuration("planned-hold", c.PlannedHold, time.Millisecond, 10*time.Minute)
	}

	checkDuration("dial-timeout", c.DialTimeout, 10*time.Millisecond, time.Minute)
	checkDuration("head-timeout", c.HeaderTimeout, 100*time.Millisecond, 10*time.Minute)
	checkDuration("body-timeout", c.BodyTimeout, 100*time.Millisecond, time.Hour)
	checkDuration("idle-timeout", c.IdleTimeout, 100*time.Millisecond, time.Hour)
	checkDuration("quiet-timeout", c.ResponseIdleTimeout, time.Second, 24*time.Hour)
	checkDuration("gone-after", c.HalfCloseTimeout, 100*time.Millisecond, time.Hour)
	checkDuration("min-body-after", c.MinBodyAfter, time.Second, time.Hour)
	c.validateTLS(report)
}

func (c *ProxyConfig) validateTLS(report func(flag, value, want string)) {
	if c.TLSAddr == tlsOff && c.TLSCert == "" && c.TLSKey == "" {
		return
	}

	host, port, err := net.SplitHostPort(c.TLSAddr)
	isValidHost := host == "" || net.ParseIP(host) != nil
	if err != nil || !isValidHost || !isPort(port) {
		report("tls-addr", c.TLSAddr, "expected IP:PORT, or off to disable TLS")
	}

	if c.TLSCert == "" && c.TLSKey == "" { // the cluster's certificates are served
		return
	}

	for _, f := range []struct{ flag, path string }{{"tls-cert", c.TLSCert}, {"tls-key", c.TLSKey}} {
		if file, err := os.Open(f.path); err != nil {
			report(f.flag, f.path, "expected a PEM file that orchd can read; --tls-cert and --tls-key must be given together")
		} else {
			file.Close()
		}
	}
}

// tlsOff as the address disables TLS.
const tlsOff = "off"

func isPort(s string) bool {
	n, err := strconv.Atoi(s)
	return err == nil && n >= 0 && n <= 65535
}

// checkPorts fails at startup, not at the first request, if a port is in use or the certificate
// does not match its key.
func (c *ProxyConfig) checkPorts(httpAddr string, open func(addr string) (net.Listener, error)) error {
	public, err := c.listen(httpAddr, open)
	for _, l := range public {
		err = errors.Join(err, l.Close())
	}
	return err
}

// listen opens the public ports with open.
func (c *ProxyConfig) listen(httpAddr string, open func(addr string) (net.Listener, error)) ([]net.Listener, error) {
	l, err := open(httpAddr)
	if err != nil {
		return nil, fmt.Errorf("--proxy-addr: %w; stop what uses it, or choose another address; "+
			"'docker ps' or 'ss -ltnp' shows what that is", err)
	}
	if c.TLSCert == "" {
		return []net.Listener{l}, nil
	}

	t, err := open(c.TLSAddr)
	if err != nil {
		l.Close()
		return nil, fmt.Errorf("--tls-addr: %w; stop what uses it, or choose another address", err)
	}

	secure, err := proxy.NewTLSListener(t, c.TLSCert, c.TLSKey, textfile.ReadFile)
	if err != nil {
		l.Close()
		t.Close()
		return nil, fmt.Errorf("--tls-cert, --tls-key: %w", err)
	}

	return []net.Listener{l, secure}, nil
}

// clusterTLSAddr returns where the cluster's certificates are served, or "" if TLS is off or
// --tls-cert has opened the port already.
func (c *ProxyConfig) clusterTLSAddr() string {
	if c.TLSCert != "" || c.TLSAddr == tlsOff {
		return ""
	}
	return c.TLSAddr
}
