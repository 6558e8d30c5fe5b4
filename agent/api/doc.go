// Package api is the contract of a node's HTTP API: the JSON that scripts rely on, the errors with their codes, and
// the Client that orchctl and other nodes use. Package server serves it, and package plan computes its plans.
//
// A write is forwarded at most once, every error has the same format and says what to do next, and every response
// that is not a stream has a limit.
//
// Most files are named for a subject, and have its types and Client methods. The file of the same name in package
// server has its routes and handlers; wireguard.go is a short example. These files serve all subjects:
//
//   - client.go sends a request, and client_stream.go one with a body of any length.
//   - client_retry.go repeats requests during an election.
//   - errors.go turns an error into a status and a code, and back.
//   - propose.go forwards a command to the leader, and changed.go tracks whether it has changed the state.
//   - reason_text.go rewords stored texts for display.
package api
