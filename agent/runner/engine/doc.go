// Package engine runs containers on one host, with the Docker Engine or, where there is none, as
// plain processes. Both implementations pass the same contract tests.
//
// Operations are idempotent: Run adopts an existing container, and Kill and Stop succeed if the
// container no longer exists. Every method is safe for concurrent use, returns when its context is
// done, and has its own timeout where the engine could hang. The package never decides what should
// run and never restarts a container.
//
// engine.go has the types that both implementations share, such as Spec and Container. Docker is in
// docker*.go, and Process in process*.go. Callers declare the interfaces that they need.
//
// A Docker container passes through these files:
//
//  1. docker.go connects to the engine, and docker_transfer.go pulls or loads the image.
//  2. spec.go validates the Spec, and docker_volumes.go prepares its volumes.
//  3. docker_run.go creates and starts the container. docker_errors.go classifies a failure.
//  4. docker_inspect.go and docker_events.go report its state, docker_logs.go reads its output, and
//     docker_exec.go runs commands in it.
//  5. docker_run.go stops and removes it. removal.go lets a caller save its log first.
//
// For a process, begin with process_run.go and process_stop.go. process_record.go saves what a
// restarted daemon needs to adopt it.
package engine
