package discovery

import "net/netip"

// Deprecated: Use [Discovery.Allows].
func (d *Discovery) May(a netip.Addr) bool { return d.Allows(a) }

// Deprecated: Use [Discovery.DNSAddress].
func (d *Discovery) First() netip.Addr { return d.DNSAddress() }

// Deprecated: Use [Discovery.ProxyAddress].
func (d *Discovery) Entry() string { return d.ProxyAddress() }
