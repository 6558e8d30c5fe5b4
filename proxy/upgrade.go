package proxy

import "strings"

const webSocket = "websocket"

// upgradeAllowed reports whether a request without a body may ask the container to switch to
// protocol, which is the value of its Upgrade header. A list of protocols is never passed on.
func upgradeAllowed(method, protocol string) bool {
	if equalFold(protocol, webSocket) {
		return method == "GET" // RFC 6455, 4.1
	}
	name, version, versioned := strings.Cut(protocol, "/")
	if !isProtocolToken(name) || (versioned && !isProtocolToken(version)) {
		return false
	}
	return (method == "GET" || method == "POST") && !carriesHTTP(name)
}

func isProtocolToken(s string) bool { return s != "" && allInClass([]byte(s), isToken) }

// carriesHTTP reports whether a protocol is a transport for more HTTP requests. Those would reach
// the container without passing routes, limits and the block on internal paths.
func carriesHTTP(name string) bool {
	// Prefixes, because servers accept drafts and variants such as h2c-14 and HTTP-draft-04.
	for _, prefix := range [...]string{"h2", "h3", "http", "spdy", "tls", "ssl"} {
		if len(name) >= len(prefix) && equalFold(name[:len(prefix)], prefix) {
			return true
		}
	}
	return false
}

// appendUpgrade appends the headers that request or confirm a switch of protocols.
func (h *header) appendUpgrade(b []byte) []byte {
	if equalFold(h.protocol, webSocket) {
		return append(b, "Connection: Upgrade\r\nUpgrade: websocket\r\n"...)
	}
	return appendField(append(b, "Connection: Upgrade\r\n"...), "Upgrade", h.protocol)
}
