package agent

import "net"

// addrAuto has a node look up its own address.
const addrAuto = "auto"

// defaultRouteAddr is the address from which this machine speaks to others, that of the interface with
// the default route; empty where there is none. Nothing is sent: the addresses asked for are
// those of examples (RFC 5737 and 3849), to which only the default route leads.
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
