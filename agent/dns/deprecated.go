package dns

import "net/netip"

// Deprecated: Use [ResolvConf].
type Conf = ResolvConf

// Deprecated: Use [HostResolvConf].
func Machine(self netip.Addr) ResolvConf { return HostResolvConf(self) }

// Deprecated: Use [ResolvConf.ForContainer].
func (c ResolvConf) For(zone string) ([]string, []string) { return c.ForContainer(zone) }
