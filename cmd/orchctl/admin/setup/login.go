package setup

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"orch/agent/api"
	"orch/agent/cluster/pki"
	"orch/cmd/orchctl/cli/connection"
	"orch/cmd/orchctl/cli/ssh"
)

// renewLoginWithin is how long before its expiry setup replaces a login.
const renewLoginWithin = 30 * 24 * time.Hour

// loginThroughSSH creates or updates the context for a cluster, and checks that it works.
func (a Commands) loginThroughSSH(ctx context.Context, c Cluster, grant func(user string) ([]byte, error)) error {
	b := findSSHContext(c.Status.ClusterID)
	if b == nil {
		name := newUserName()
		b = &connection.Bundle{Name: name, Context: name + "." + c.Status.ClusterID[:min(6, len(c.Status.ClusterID))], SSH: map[string]ssh.Route{}}
	}

	maps.DeleteFunc(b.SSH, func(addr string, _ ssh.Route) bool { // ssh takes long to give up on an old address
		host, _, _ := net.SplitHostPort(addr)
		return !slices.ContainsFunc(c.Status.Nodes, func(n api.NodeInfo) bool { return n.Addr == host })
	})

	maps.Copy(b.SSH, c.Routes)
	b.Addrs = slices.Sorted(maps.Keys(b.SSH))
	if time.Until(b.Until) > renewLoginWithin && a.useContext(ctx, b) == nil {
		return nil
	}

	content, err := grant(b.Name)
	if err != nil {
		return err
	}

	granted, err := connection.ReadBundle(content)
	if err != nil {
		return err
	}

	granted.Context = b.Context
	granted.Addrs = b.Addrs
	granted.SSH = b.SSH

	if err := a.useContext(ctx, granted); err != nil {
		return fmt.Errorf("%w (sshd must have AllowTcpForwarding on)", err)
	}

	return nil
}

// useContext makes b the current context and checks that the cluster accepts it.
func (a Commands) useContext(ctx context.Context, b *connection.Bundle) error {
	if err := b.SaveAsCurrent(); err != nil {
		return err
	}
	c, err := a.Connector.ClientForContext(ctx, b.Context)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()
	_, err = c.Nodes(ctx)
	return err
}

// findSSHContext returns the context that an earlier setup has stored for a cluster, or nil.
func findSSHContext(clusterID string) *connection.Bundle {
	names, _ := connection.ContextNames()
	for _, name := range names {
		b, err := connection.LoadContext(name)
		if err == nil && b.ClusterID == clusterID && len(b.SSH) > 0 {
			return b
		}
	}
	return nil
}

// newUserName has a random part, because a grant invalidates any other with the same name.
func newUserName() string {
	user := strings.ToLower(os.Getenv("USER"))
	if !pki.ValidName(user) || len(user) > 20 {
		user = "admin"
	}
	return user + "-" + strings.ToLower(rand.Text()[:4])
}
