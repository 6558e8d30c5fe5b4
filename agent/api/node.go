package api

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"net/url"
	"time"

	"orch/fsm"
)

// NodeInfo is a node as `nodes` shows it.
type NodeInfo struct {
	ID           string         `json:"id"`
	Addr         string         `json:"addr"`
	ProxyAddr    string         `json:"proxy_addr"`
	Role         string         `json:"role"` // leader, voter or nonvoter
	Status       fsm.NodeStatus `json:"status"`
	AppliedIndex uint64         `json:"applied_index"` // 0 if it does not respond
	Version      string         `json:"version"`
	Level        int            `json:"level,omitempty"` // the level it supports; absent if it does not respond
	// Labels are set by users.
	Labels map[string]string `json:"labels,omitempty"`
	// Data says what happens to the volumes of a draining or leaving node.
	Data string `json:"data,omitempty"`
	// Blocked says why containers cannot move off a draining or leaving node.
	Blocked string `json:"blocked,omitempty"`
	// Remaining says what still needs a draining or leaving node. Drained is set once nothing does.
	Remaining string `json:"remaining,omitempty"`
	Drained   bool   `json:"drained,omitempty"`
	// MemoryMiB is the memory of its machine; absent until the node has reported it.
	MemoryMiB int64 `json:"memory_mib,omitempty"`
	// SharesVolumes names the other nodes that have the same volume directory.
	SharesVolumes []string `json:"shares_volumes,omitempty"`
	// BindAddr is the address on its machine, if NAT maps Addr to that.
	BindAddr string `json:"bind_addr,omitempty"`
	// PortsDeferred is set while it leaves its HTTP and HTTPS ports to Docker; see Client.OpenPorts.
	PortsDeferred bool `json:"ports_deferred,omitempty"`
	// EngineConfined is set if its Docker is a snap, which cannot mount the node's volumes and files.
	EngineConfined bool `json:"engine_confined,omitempty"`
}

// Nodes returns the nodes.
func (c *Client) Nodes(ctx context.Context) (nodes []NodeInfo, err error) {
	return nodes, c.call(ctx, http.MethodGet, "/v1/nodes", nil, &nodes)
}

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

// Labels lists the labels to set on a node and to remove from it.
type Labels struct {
	Set  map[string]string `json:"set,omitempty"`
	Drop []string          `json:"drop,omitempty"`
}

// LabelNode changes the labels of a node.
func (c *Client) LabelNode(ctx context.Context, id string, l Labels) error {
	return c.call(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(id)+"/labels", l, nil)
}

// DrainNode moves all containers off a node.
func (c *Client) DrainNode(ctx context.Context, id string, within time.Duration) error {
	return c.call(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(id)+"/drain", map[string]int64{"deadline_ms": within.Milliseconds()}, nil)
}

// UndrainNode allows containers on a drained node again.
func (c *Client) UndrainNode(ctx context.Context, id string) error {
	return c.call(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(id)+"/undrain", nil, nil)
}

// DrainRequest is the body of a drain.
type DrainRequest struct {
	DeadlineMS  int64 `json:"deadline_ms"`
	AbandonData bool  `json:"abandon_data,omitempty"`
}

// DrainNodeAbandoningData is DrainNode that also moves the containers whose volumes have no scope,
// without their data.
func (c *Client) DrainNodeAbandoningData(ctx context.Context, id string, within time.Duration) error {
	return c.call(ctx, http.MethodPost, "/v1/nodes/"+url.PathEscape(id)+"/drain", DrainRequest{within.Milliseconds(), true}, nil)
}

// RemoveNode removes a permanently lost node from the cluster. With force it also removes a live
// one.
func (c *Client) RemoveNode(ctx context.Context, id string, force bool) (o RevocationResult, err error) {
	path := "/v1/nodes/" + url.PathEscape(id)
	if force {
		path += "?force=1"
	}
	return o, c.call(ctx, http.MethodDelete, path, nil, &o)
}

// LocateRequest asks which node runs at an address, and says where the caller is.
type LocateRequest struct {
	APIAddr string `json:"api_addr"` // of the caller
	// Confirmed is set while an admin's 'orchctl join' runs on the caller.
	Confirmed bool `json:"confirmed,omitempty"`
	// Clone is set if the caller stays out of the cluster, because it has met its original.
	Clone bool `json:"clone,omitempty"`
}

// Location describes the process that has responded to a LocateRequest.
type Location struct {
	Node      fsm.Node `json:"node"`            // with its present addresses, which the state may lack
	Epoch     uint64   `json:"epoch,omitempty"` // number of its latest recovery
	HasLeader bool     `json:"has_leader,omitempty"`
	Peers     []string `json:"peers,omitempty"` // API addresses at which it knows of nodes
}

// Locate exchanges addresses with a node.
func (c *Client) Locate(ctx context.Context, req LocateRequest) (l Location, err error) {
	return l, c.call(ctx, http.MethodPost, "/v1/node/locate", req, &l)
}
