// Package process runs containers as plain processes, on a host without Docker, and keeps the promises
// of package engine. An image is the name of a configured executable.
//
// process.go opens the engine and watches its processes. run.go starts one, and stop.go stops it.
// record.go saves what a restarted daemon needs to adopt a process, and kernel.go recognizes it again.
package process
