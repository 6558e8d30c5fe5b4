package agent

import "net"

// addrAuto makes a node detect its own address.
const addrAuto = "auto"

// defaultRouteAddr returns the address of the interface with the default route, or "" if there is
// none. It sends no packets. The destinations are documentation addresses (RFC 5737 and 3849),
// which only a default route matches.
func defaultRouteAddr() string {
	for _, to := range [...]string{"192.0.2.1:9", "[2001:db8::1]:9"} {
		c, err := net.Dial("udp", to)
		if err != nil {
			continue
		}
		defer c.Close()
		if from, ok := c.LocalAddr().(*net.UDPAddr); ok && !from.IP.IsLoopback() {
			return from.IP.String()
		}
	}
	return ""
}

func (c Config) validateAdvertiseAddr(report func(flag, value, want string)) {
	ip := net.ParseIP(c.AdvertiseAddr)
	if c.AdvertiseAddr != "" && (!ip.IsGlobalUnicast() || (ip.To4() == nil) != (net.ParseIP(c.Addr).To4() == nil)) {
		report("advertise-addr", c.AdvertiseAddr, "expected the IP address that NAT maps to --addr, of the same IP version")
	}
}
