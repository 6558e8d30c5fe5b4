// Package proxy is a node's data plane: a reverse proxy and load balancer. For each request it uses
// the replicated turn to pick a row (a container), claims a slot on it, forwards the request, and
// releases the slot.
//
// It owns the leased turns, the upstream pool and the request counts. It guarantees that a request
// never waits for the leader unless its service uses exact turns, that a row gets no new request
// once a table without it has been set, and that a row responds to a request at most once. A
// request is only resent to the same row on a new connection, after the row closed an idle one
// without responding.
//
// There are two request paths, which share requestState. The native path (clientConn) forwards to
// rows that use HTTP/1.1, whatever the client uses. The net/http path (httpExchange) forwards to
// rows that use HTTP/2.
//
// A request passes through these files:
//
//  1. accept.go and client_conn.go serve a connection with one goroutine. HTTP/2 goes through
//     net/http (http2.go) and then follows the same steps.
//  2. request.go and header.go parse the header, and reject what two servers might read differently.
//  3. route_match.go selects the service by host and then by longest route. access.go checks its rules,
//     first those of deny.go.
//  4. The package turns hands out a turn, which selects the row.
//  5. row_choice.go claims a slot on it, or on another row if it is draining, busy (late_requests.go),
//     failing (failing_rows.go), unreachable (unreachable_rows.go) or full (max_in_flight.go). Otherwise
//     the request waits (row_wait.go).
//  6. forward.go sends the request with its forwarding_headers.go, and body_pump.go or splice.go its body.
//  7. After a failure, retry.go decides whether to try another row, and local_response.go which
//     error the client gets. During an update, assets.go looks for a missing static file on the other build.
//  8. response.go parses the response, response_repair.go repairs a malformed one, and response_write.go
//     writes it. stats.go and access_log.go record the request, and reasons.go says why it was refused or cut.
//     client_counts.go counts who has sent it.
//
// The package knows nothing about Raft, Docker or gossip.
package proxy
