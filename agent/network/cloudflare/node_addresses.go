package cloudflare

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"orch/fsm"
)

// addressTimeout limits how long a node that has just been lost delays a pass.
const addressTimeout = time.Second

// sharedOwner owns an address that several nodes have, such as a floating one. It is no node's ID.
const sharedOwner = "*"

// Addresses returns this node's addresses: those of its flags and of its interfaces.
func (s *Service) Addresses() ([]string, error) {
	addrs, err := net.InterfaceAddrs()
	out := slices.Clone(s.cfg.PublicAddrs)
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			out = append(out, n.IP.String())
		}
	}
	return out, err
}

// findOwners maps addresses to nodes. A user's assignment overrides what the nodes report, and that
// overrides the saved records, which stand in for the nodes that do not respond.
func (s *Service) findOwners(ctx context.Context, v *fsm.State) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, addressTimeout)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	reported, responded := map[string]string{}, map[string]bool{}
	for _, n := range members(v) {
		wg.Go(func() {
			addrs, err := s.cfg.PeerAddresses(ctx, n.ID)
			mu.Lock()
			defer mu.Unlock()

			responded[n.ID] = err == nil
			for _, addr := range append(addrs, n.Addr) {
				if addr = normalAddr(addr); reported[addr] == "" {
					reported[addr] = n.ID
				} else if reported[addr] != n.ID {
					reported[addr] = sharedOwner
				}
			}
		})
	}
	wg.Wait()

	owners := map[string]string{}
	for _, r := range v.DNS.Records {
		if !responded[r.Node] {
			owners[r.Addr] = r.Node
		}
	}
	maps.Copy(owners, reported)

	for addr, node := range v.DNS.Owners {
		if isMember(v, node) {
			owners[addr] = node
		}
	}

	return owners
}

func normalAddr(addr string) string { return net.ParseIP(addr).String() }

func members(v *fsm.State) []fsm.Node {
	return slices.DeleteFunc(slices.Clone(v.Nodes), func(n fsm.Node) bool { return n.Status == fsm.NodeLeft })
}

func isMember(v *fsm.State, id string) bool {
	n, ok := v.Node(id)
	return ok && n.Status != fsm.NodeLeft
}
