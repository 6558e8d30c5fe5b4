package discovery

import "net/netip"

// Deprecated: Use [Discovery.Allows].
func (dy *Discovery) May(a netip.Addr) bool { return dy.Allows(a) }

// Deprecated: Use [Discovery.DNSAddress].
func (dy *Discovery) First() netip.Addr { return dy.DNSAddress() }

// Deprecated: Use [Discovery.ProxyAddress].
func (dy *Discovery) Entry() string { return dy.ProxyAddress() }
