// Package docker runs containers on a Docker Engine, and keeps the promises of package engine. Docker's
// client library is frozen upstream, so only this package imports it, to make it easy to replace.
//
// A container passes through these files:
//
//  1. docker.go connects to the engine, and image.go pulls or loads the image.
//  2. volumes.go prepares its volumes, and volume_seed.go fills a new one from the image.
//  3. create.go creates the container, and run.go starts it. errors.go classifies a failure.
//  4. inspect.go and events.go report its state, usage.go its CPU and memory, and logs.go its output.
//     exec.go runs commands in it.
//  5. stop.go stops it, and remove.go removes it, after a caller has saved its log.
package docker
