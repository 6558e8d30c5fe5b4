package dns

import "github.com/miekg/dns"

// maxUDPPayload is the most that an IPv4 datagram can carry.
const maxUDPPayload = 65507

// replyLimit returns the size of the largest reply that the sender of q accepts (RFC 6891, 6.2.3).
func replyLimit(q *dns.Msg, network string) int {
	if network != "udp" {
		return dns.MaxMsgSize
	}
	if edns := q.IsEdns0(); edns != nil {
		return min(max(int(edns.UDPSize()), dns.MinMsgSize), maxUDPPayload)
	}
	return dns.MinMsgSize
}

// fitReply returns a resolver's reply to q, compressed and within limit bytes. If records had to be
// left out, the reply is marked as truncated, so that the client repeats the query over TCP.
func fitReply(q *dns.Msg, reply []byte, limit int) []byte {
	var parsed dns.Msg
	isParsed := parsed.Unpack(reply) == nil
	if isParsed {
		// The resolver's form is shorter if it compresses names that the library does not, as in SRV records.
		if compressed := packCompressed(&parsed); compressed != nil && len(compressed) < len(reply) {
			reply = compressed
		}
	}
	if len(reply) <= limit {
		return reply
	}

	if isParsed { // the records that fit serve a client without TCP, such as musl before 1.2.4
		parsed.Truncate(limit)
		if truncated := packCompressed(&parsed); truncated != nil && len(truncated) <= limit {
			return truncated
		}
	}

	empty := new(dns.Msg).SetReply(q)
	empty.Truncated, empty.RecursionAvailable = true, true
	return packCompressed(empty)
}

// packCompressed returns m in wire format, or nil if it has an invalid record.
func packCompressed(m *dns.Msg) []byte {
	m.Compress = true
	packed, err := m.Pack()
	if err != nil {
		return nil
	}
	return packed
}
