package dns

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/miekg/dns"
)

const (
	// forwardTimeout is how long a query waits for any resolver. glibc's two attempts take as long.
	forwardTimeout = 10 * time.Second
	// nextResolverDelay is how long a resolver may be silent before the next one is queried too.
	nextResolverDelay = 2 * time.Second
	// nameErrorDelay is how long NXDOMAIN waits for an earlier resolver, which may know private names.
	// The queries of an isolated project come through Docker's resolver, which gives up after four seconds.
	nameErrorDelay = 3800 * time.Millisecond
	// maxForwarded limits the queries for which one server waits, because each holds sockets.
	maxForwarded = 1024
)

// forward returns the reply of the host's resolvers in wire format, or nil if none responds.
func (c ResolvConf) forward(ctx context.Context, q *dns.Msg, network string) []byte {
	conf, err := dns.ClientConfigFromFile(c.Files[0])
	if err != nil {
		return nil
	}

	var resolvers []string
	for _, server := range conf.Servers {
		if server != c.Self.String() {
			resolvers = append(resolvers, net.JoinHostPort(server, conf.Port))
		}
	}

	q.Compress = true
	query, err := q.Pack()
	if err != nil {
		return nil
	}

	return queryInOrder(ctx, resolvers, func(ctx context.Context, resolver string) resolverReply {
		reply, err := queryResolver(ctx, network, resolver, query)
		if err == nil || network == "udp" {
			return reply
		}

		// A resolver without TCP may send over UDP what was too large for the client.
		if reply, err = queryResolver(ctx, "udp", resolver, query); err != nil || reply.isTruncated() {
			return nil
		}
		return reply
	})
}

// resolverReply is a message in wire format with at least a header, or nil if the resolver did not
// respond. It is not parsed, so that records which this server cannot read still reach the client.
type resolverReply []byte

// The fields of the header are defined in RFC 1035, 4.1.1.
func (r resolverReply) rcode() int        { return int(r[3] & 0x0f) }
func (r resolverReply) isTruncated() bool { return r[2]&0x02 != 0 }
func (r resolverReply) hasIDOf(query []byte) bool {
	return r[0] == query[0] && r[1] == query[1]
}

// isFailure reports whether another resolver may do better.
func (r resolverReply) isFailure() bool {
	return r == nil || r.rcode() == dns.RcodeServerFailure || r.rcode() == dns.RcodeRefused
}

// queryInOrder returns the first usable reply, or else the last failure. A resolver is queried when
// the one before it has failed or is slow. The reply of a slow resolver is still accepted.
func queryInOrder(
	ctx context.Context, resolvers []string, query func(ctx context.Context, resolver string) resolverReply,
) resolverReply {
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()

	type result struct {
		position int
		reply    resolverReply
	}
	results := make(chan result, len(resolvers))
	next := time.NewTimer(0)
	defer next.Stop()
	nameErrorDue := time.NewTimer(nameErrorDelay)
	defer nameErrorDue.Stop()

	var nameError, failure resolverReply
	var started, firstPending int
	finished := make([]bool, len(resolvers))
	nameErrorFrom := len(resolvers) // the position of the resolver that has sent nameError
	awaitsEarlier := true

	for firstPending < nameErrorFrom && (nameError == nil || awaitsEarlier) {
		select {
		case <-ctx.Done():
			return failure
		case <-nameErrorDue.C:
			awaitsEarlier = false
		case <-next.C:
			if position := started; position < nameErrorFrom {
				go func() { results <- result{position, query(ctx, resolvers[position])} }()
				started++
				next.Reset(nextResolverDelay)
			}
		case r := <-results:
			finished[r.position] = true
			switch {
			case r.reply.isFailure():
				next.Reset(0)
				if r.reply != nil {
					failure = r.reply
				}
			case r.reply.rcode() != dns.RcodeNameError:
				return r.reply
			case r.position < nameErrorFrom:
				nameError, nameErrorFrom = r.reply, r.position
			}
		}

		for firstPending < started && finished[firstPending] {
			firstPending++
		}
	}

	if nameError != nil {
		return nameError
	}
	return failure
}

// queryResolver sends a query to one resolver, and waits for the reply until ctx is done.
func queryResolver(ctx context.Context, network, resolver string, query []byte) (resolverReply, error) {
	dialer := net.Dialer{Timeout: nameErrorDelay}
	socket, err := dialer.DialContext(ctx, network, resolver)
	if err != nil {
		return nil, err
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { socket.Close() })()

	// Some resolvers exceed the size that the query states, and a smaller buffer would cut their reply unnoticed.
	conn := dns.Conn{Conn: socket, UDPSize: dns.MaxMsgSize}
	if _, err := conn.Write(query); err != nil {
		return nil, err
	}

	for {
		reply, err := conn.ReadMsgHeader(nil)
		if errors.Is(err, dns.ErrShortRead) {
			continue
		}
		if err != nil {
			return nil, err
		}
		if resolverReply(reply).hasIDOf(query) {
			return reply, nil
		}
	}
}
