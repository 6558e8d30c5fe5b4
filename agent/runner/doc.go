// Package runner reconciles this node's containers with the rows assigned to it. The rows are the
// only instruction: the leader never calls a node to start or stop anything. The runner owns every
// container that has this cluster's and this node's labels, and reports their state with Observe
// commands.
//
// It guarantees the following:
//   - Each row has at most one operation at a time, and a slow one delays no other row.
//   - An exited generation is never restarted, unless there is no leader to replace it. The container of a
//     Compose service starts again for the next one.
//   - Nothing is reported as stopped while the engine is unavailable.
//   - Containers outlive the daemon and are adopted by their labels.
//   - Containers without a row are stopped. At startup they get their stop signal before Ready.
//
// Correctness relies on a full pass at every interval. Engine events and state changes only start a
// pass early, which may list only the services that have changed.
//
// The runner never chooses a node, port or number, never creates a new generation, and never runs
// health checks. It touches only containers that have both labels, except for a stale container of
// this cluster that holds a name that one of its rows needs.
//
// A pass goes through these files:
//
//  1. runner.go runs the loop that starts it.
//  2. listing.go lists the containers, and labels.go groups them by row.
//  3. reconcile.go compares them with the rows. row_state.go has what is remembered between passes.
//  4. plan.go decides what each row needs, in a pure function.
//  5. execute.go runs that action in the background, and reports the result. stop.go stops a container.
//  6. To start a container, start.go resolves its image and runs the spec that spec.go builds.
//     volume_freeze_gate.go and volume_lease.go hold it back while a volume is frozen or lacks its lease.
//     restart.go starts the same container instead, if restart_plan.go allows that; restart_records.go has
//     what the node remembers of such containers.
//
// Other containers have their own files: tasks.go for before commands, jobs.go for runs of jobs,
// one_off.go for one-off commands, verify.go for checks of backups, spare.go for containers that are
// created in advance, and image_pins.go for containers that keep an image from being pruned.
// kept.go stops a container instead of removing it, so that its files can still be read.
// volume_freeze.go pauses the users of a volume for a copy, and shutdown.go stops queue workers when the
// machine shuts down.
// certificate_files.go writes a container's certificates, and certificate_renewal.go replaces them while it runs.
// written_files.go finds the files that would be lost with a container, apart from those of its starts, which
// written_starts.go records.
//
// engine.go has what the runner needs of a container engine. The engines are in the directory engine.
package runner
