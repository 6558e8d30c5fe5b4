package api

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"net/url"

	"orch/fsm"
)

// DeferPortsCommand makes an installed node free ports 80 and 443, and leave them alone until OpenPorts.
const DeferPortsCommand = "sudo touch /var/lib/orchd/defer-ports && sudo systemctl restart orchd"

// PortOpener opens the HTTP and HTTPS ports of a node that has left them to Docker.
type PortOpener interface {
	OpenPorts(ctx context.Context, node string) error
}

var deferredPortRoutes = []route{
	{"POST /v1/nodes/{id}/open-ports", (*Server).openPorts,
		adminOrNode, denied, action("apply --take-over").unless(dryInQuery)},
}

func (s *Server) openPorts(w http.ResponseWriter, r *http.Request) {
	if s.backend.Ports == nil {
		writeError(w, fmt.Errorf("%w: this node cannot open deferred ports", ErrBadRequest))
		return
	}
	var err error
	if r.URL.Query().Get("dry") != "1" {
		err = s.backend.Ports.OpenPorts(r.Context(), r.PathValue("id"))
	}
	reply(w, struct{}{}, err)
}

// OpenPorts makes a node with PortsDeferred serve its HTTP and HTTPS ports, also after a reboot. It changes
// nothing if either port is in use, or if the node serves them already.
func (c *Client) OpenPorts(ctx context.Context, node string) error {
	return c.call(ctx, http.MethodPost, openPortsPath(node), nil, nil)
}

// MayOpenPorts returns an error if the user may not call OpenPorts.
func (c *Client) MayOpenPorts(ctx context.Context, node string) error {
	return c.call(ctx, http.MethodPost, openPortsPath(node)+"?dry=1", nil, nil)
}

func openPortsPath(node string) string { return "/v1/nodes/" + url.PathEscape(node) + "/open-ports" }

// LocalNode returns the node whose address belongs to an interface of this machine.
func LocalNode(nodes []NodeInfo) (NodeInfo, bool) {
	local, _ := net.InterfaceAddrs() // a machine that cannot list them cannot run orchd either
	for _, n := range nodes {
		if n.Status == fsm.NodeLeft {
			continue
		}
		ip := net.ParseIP(cmp.Or(n.BindAddr, n.Addr))
		for _, addr := range local {
			if network, ok := addr.(*net.IPNet); ok && network.IP.Equal(ip) {
				return n, true
			}
		}
	}
	return NodeInfo{}, false
}
