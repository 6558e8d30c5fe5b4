package discovery

import "net/netip"

// Deprecated: Use [Discovery.Allows].
func (n *Discovery) May(a netip.Addr) bool { return n.Allows(a) }

// Deprecated: Use [Discovery.DNSAddress].
func (n *Discovery) First() netip.Addr { return n.DNSAddress() }

// Deprecated: Use [Discovery.ProxyAddress].
func (n *Discovery) Entry() string { return n.ProxyAddress() }
