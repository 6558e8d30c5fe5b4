// Package api is the HTTP API of a node, used by orchctl and by other nodes. It defines the JSON
// that scripts rely on, maps errors to codes and back, and forwards writes to the leader.
//
// A write is forwarded at most once, every error has the same format and says what to do next, and
// every body and wait has a limit. The work itself is done by the Backend, and the planning by
// package plan.
//
// A request passes through these files:
//
//  1. client.go sends it, and server.go accepts it.
//  2. routes.go selects its route, which declares a handler and the rules for access, scope and audit.
//  3. identity.go checks the caller's role. scope_server.go confines a user who is limited to projects.
//  4. The handler reads a view of the state, or calls the node through the interfaces in backend.go.
//  5. For a write, retry.go proposes the command, and waits until this node has applied it. On the
//     leader, proposal_auth.go checks who may propose a forwarded command.
//  6. errors.go turns an error into a status and a code, and back into an error in the client.
//  7. audit_record.go records the request, as the route's audit rule says.
//
// Most other files hold one feature each, with its routes, handlers and Client methods. labels.go is a
// short example.
package api
