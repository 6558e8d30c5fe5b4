// Package connection chooses the node that orchctl talks to, and reaches it directly, through ssh or
// through a proxy. It owns the bundles, and the contexts that store them on this machine.
package connection

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/cmd/orchctl/cli"
	"orch/cmd/orchctl/cli/ssh"
)

// Connector connects to the node that the flags and the environment select.
type Connector struct {
	Addr, Context string    // of the flags; Connect adds those of the environment
	BundleText    string    // of $ORCH_BUNDLE; empty if a flag overrides it
	Stderr        io.Writer // for warnings
	ActiveBundle  *Bundle   // the context in use; nil when connected through a socket
}

// Connect chooses the node to connect to and the credentials to use.
func (a *Connector) Connect(ctx context.Context) (*api.Client, error) {
	if a.Context != "" || strings.Contains(a.Addr, "/") {
		a.BundleText = ""
	}

	// An exported socket must not turn the user of a bundle into the admin of another cluster.
	if addr := os.Getenv("ORCH_ADDR"); a.Addr == "" && (a.BundleText == "" || !strings.Contains(addr, "/")) {
		a.Addr = addr
	}
	if a.Context == "" && a.BundleText == "" {
		a.Context = os.Getenv("ORCH_CONTEXT")
	}

	switch {
	case strings.Contains(a.Addr, "/"):
		return api.NewClient(a.Addr, nil), nil
	case a.Addr != "":
		if _, _, err := net.SplitHostPort(a.Addr); err != nil {
			return nil, fmt.Errorf("invalid address %q (--addr or $ORCH_ADDR): expected the HOST:PORT of a node's API, such as 127.0.0.1:7480, or a socket path that contains a /",
				a.Addr)
		}
		b, err := a.loadBundle()
		if err != nil {
			return nil, err
		}
		return a.clientForAddr(ctx, b, a.Addr)
	case a.Context != "" || a.BundleText != "":
		b, err := a.loadBundle()
		if err != nil {
			return nil, err
		}
		return a.clientForBundle(ctx, b)
	}

	if c, _ := cli.FindLocalNode(ctx); c != nil {
		return c, nil
	}
	if name, err := CurrentContext(); err == nil && name != "" {
		return a.ClientForContext(ctx, name)
	}

	if cause := whyStopped(ctx, "sh"); cause != "" {
		return nil, fmt.Errorf("no orchd is running here: %s", cause)
	}

	return nil, errors.New("no orchd is running here: start one ('orchctl dev up' to try it out, 'make up' in a clone, or 'systemctl start orchd'), select a node with --addr or $ORCH_ADDR, install a cluster with 'orchctl setup USER@HOST', or log in to a remote cluster with 'orchctl login BUNDLE' or $ORCH_BUNDLE, which is empty")
}

// ClientForContext returns a client for the first node of the context's cluster that responds.
func (a *Connector) ClientForContext(ctx context.Context, name string) (*api.Client, error) {
	b, err := LoadContext(name)
	if err != nil {
		return nil, err
	}
	return a.clientForBundle(ctx, b)
}

func (a *Connector) clientForBundle(ctx context.Context, b *Bundle) (*api.Client, error) {
	c, err := b.findNode(ctx)
	if err != nil {
		return a.clientByProxy(ctx, *b, slices.Concat(b.PublicAddrs, b.Addrs), err)
	}
	a.ActiveBundle = b
	return c, nil
}

func (b *Bundle) findNode(ctx context.Context) (*api.Client, error) {
	if len(b.PublicAddrs) > 0 && len(b.SSH) == 0 {
		return b.findPublicNode(ctx)
	}

	var last error
	for i, addr := range b.Addrs {
		c, err := b.Client(addr)
		if err != nil {
			return nil, err
		}

		if last = b.checkHealth(ctx, c); last == nil {
			if i > 0 && len(b.SSH) > 0 {
				b.preferAddr(addr)
			}
			return c, nil
		}

		c.Close()
	}

	return nil, fmt.Errorf("no node of %s is reachable: %w\n%s", b.Source(), last, b.unreachableAdvice(ctx, last))
}

// movedAdvice says how to reach a cluster whose nodes have other addresses than those in the bundle.
func (b *Bundle) movedAdvice() string {
	const condition = "If the machines have new addresses, "
	if len(b.SSH) > 0 {
		return condition + "update the context by naming them all in 'orchctl setup USER@HOST'."
	}
	_, port, _ := net.SplitHostPort(slices.Concat(b.PublicAddrs, b.Addrs)[0]) // a bundle has at least one
	return condition + "pass --addr NEW-ADDRESS:" + port + " or set $ORCH_ADDR to that, or ask an admin for a new bundle."
}

// preferAddr makes the next command start with addr, because ssh takes long to give up on a machine.
func (b *Bundle) preferAddr(addr string) {
	stored, err := LoadContext(b.Context) // connecting may have removed an old CA from it
	if err != nil {
		return
	}
	if i := slices.Index(stored.Addrs, addr); i > 0 {
		stored.Addrs[0], stored.Addrs[i] = addr, stored.Addrs[0]
		stored.store() // a failure only costs that time again
	}
}

// sshIdleTimeout is how long an unused connection through ssh is kept. Each new one is a login.
const sshIdleTimeout = 30 * time.Second

func (b *Bundle) checkHealth(ctx context.Context, c *api.Client) error {
	if len(b.SSH) == 0 && b.proxy == nil {
		return cli.CheckHealth(ctx, c)
	}
	ctx, cancel := context.WithTimeout(ctx, ssh.DialTimeout)
	defer cancel()
	return c.Healthy(ctx)
}

// dial connects to a node's API. With ssh, a node without a route is reached through another.
func (b *Bundle) dial(ctx context.Context, addr string, config *tls.Config) (conn *tls.Conn, err error) {
	if b.proxy != nil {
		return dialByProxy(ctx, b.proxy, addr, config)
	}
	if len(b.SSH) == 0 {
		return pki.NewConns().Dial(ctx, addr, config)
	}
	if route, ok := b.SSH[addr]; ok {
		return route.Dial(ctx, config)
	}
	for _, route := range b.SSH {
		route.Addr = addr
		if conn, err = route.Dial(ctx, config); err == nil || ctx.Err() != nil {
			break
		}
	}
	return conn, err
}

// Credentials decodes the bundle's key and certificates, and checks that they match.
func (b *Bundle) Credentials() (*pki.Credentials, error) {
	key, err := pki.DecodeKey(b.Key)
	if err != nil {
		return nil, err
	}
	certs, err := pki.DecodeCerts(b.Certificate)
	if err != nil {
		return nil, err
	}
	cas, err := pki.DecodeCerts(b.Authorities)
	if err != nil {
		return nil, err
	}
	return pki.Credentials{Cluster: b.ClusterID, Key: key, Cert: certs[0], CAs: cas}.Complete()
}

// Client returns a client for the node at addr that authenticates with the bundle's certificate.
func (b *Bundle) Client(addr string) (*api.Client, error) {
	creds, err := b.Credentials()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: log in again with 'orchctl login BUNDLE'", b.Source(), err)
	}

	if end := creds.Cert.NotAfter; time.Now().After(end) {
		if route, ok := b.SSH[addr]; ok {
			return nil, fmt.Errorf("context %q: the certificate expired at %s: renew it with 'orchctl setup %s'",
				b.Context, end.Format(time.DateTime), route.Target)
		}
		return nil, fmt.Errorf("%s: the certificate expired at %s: ask an admin for a new bundle ('orchctl grant %s --role %s')",
			b.Source(), end.Format(time.DateTime), b.Name, b.Role)
	}

	var live pki.Live
	live.Set(creds)

	config := live.Client("", nil)
	config.NextProtos = []string{api.PublicProtocol} // the API port ignores it
	transport := &http.Transport{IdleConnTimeout: time.Second, MaxIdleConnsPerHost: api.MaxParallelRequests}
	if len(b.SSH) > 0 { // each connection is a login, which may prompt
		transport = &http.Transport{IdleConnTimeout: sshIdleTimeout}
	}

	transport.DialContext = func(ctx context.Context, _, addr string) (net.Conn, error) {
		c, err := b.dial(ctx, addr, config)
		if errors.Is(err, pki.ErrUntrusted) {
			err = fmt.Errorf("%w (if the cluster CA was rotated, ask an admin for a new bundle: 'orchctl grant %s --role %s')",
				err, b.Name, b.Role)
		}
		if err != nil {
			return nil, err
		}

		b.dropOldCAs(creds, c.ConnectionState().PeerCertificates[0])
		return c, nil
	}
	return api.NewClient(addr, transport), nil
}

// Reconnect replaces c with a client of a node that responds, unless the user chose the node.
func (a *Connector) Reconnect(ctx context.Context, c *api.Client) *api.Client {
	if a.Addr != "" || a.ActiveBundle == nil {
		return c
	}
	b := a.ActiveBundle
	if stored, err := LoadContext(b.Context); err == nil && !b.InVariable() { // it may have been renewed
		b = stored
	}
	other, err := a.clientForBundle(ctx, b)
	if err != nil {
		return c
	}
	c.Close()
	return other
}
