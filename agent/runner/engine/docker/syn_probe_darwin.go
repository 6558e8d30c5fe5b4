package docker

import "net/netip"

// answersSYN is always false, because the containers run in a virtual machine.
func answersSYN(netip.AddrPort) bool { return false }
