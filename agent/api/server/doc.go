// Package server serves the HTTP API of a node, whose types and client are in package api. It checks who may do what,
// and commits writes through the leader. Every body and every wait has a limit. The work itself is done by the Backend,
// and the planning by package plan.
//
// A request passes through these files:
//
//  1. server.go accepts it.
//  2. routes.go selects its route, which declares a handler and the rules for access, scope and audit.
//  3. access.go checks the caller's role. scope.go confines a user who is limited to projects.
//  4. The handler decodes it with http_request.go. It reads a view of the state, or calls the node through backend.go.
//  5. For a write, commit.go proposes the command, and waits until this node has applied it. On the leader, propose.go
//     checks who may propose a forwarded command.
//  6. http_response.go writes the result or the error.
//  7. audit_record.go records the request, as the route's audit rule says.
//
// The other files are named for a subject, as in package api. Each has its routes, their handlers, and the interfaces
// through which they call the node. wireguard.go is a short example, and service_apply.go handles 'orchctl apply'.
package server
