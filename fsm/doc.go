// Package fsm is the replicated state machine of a cluster. The state holds the container table,
// turns, services, nodes, and whatever the control loops must remember.
//
// The package defines the meaning of every command. Apply is a pure function of the state and the
// command: it uses no clock, randomness, I/O or map order, so equal logs yield identical snapshots
// on every node. A published *State is immutable, and readers may keep it indefinitely.
//
// The package does not depend on Raft, Docker or the network. The spec of a service, with its defaults
// and validation, is in the package appspec.
//
// A command passes through these files:
//
//  1. codec.go encodes it as a log entry. command.go has the table of all commands and their numbers.
//  2. store.go receives the committed entry and decodes it.
//  3. apply.go makes a draft of the next state, and discards its changes if the command is refused.
//  4. The command's apply method checks and edits the draft.
//  5. store.go publishes the new State (state.go) and notifies the readers.
//
// Most other files come in pairs: SUBJECT.go has the types that the state stores and their queries, and
// SUBJECT_commands.go the commands that change them. Begin with the pairs of the core:
//
//   - container: the table. A row of the table is a Container; a Row only refers to one. Relaunch is its command.
//   - turn: whose turn it is to serve a request.
//   - health: which rows get requests.
//   - service: a spec and its revisions. scale_commands.go sets its number of containers.
//
// invariant.go checks what must hold in every state, and snapshot.go writes and reads a whole state.
// Read level.go before you change a command or add a field, because two releases may share one log.
package fsm
