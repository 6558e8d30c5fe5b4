// Package engine has what the two container engines share. Package docker below it runs containers on
// the Docker Engine, and package process runs them as plain processes. Both pass the contract tests of
// scripts/testkit/enginetest. Callers declare the interfaces that they need.
//
// Operations are idempotent: Run adopts an existing container, and Kill and Stop succeed if the
// container no longer exists. Every method is safe for concurrent use, returns when its context is
// done, and has its own timeout where the engine could hang. An engine never decides what should
// run and never restarts a container.
//
// engine.go has the errors and the main types, such as Spec and Container, and spec.go validates a
// Spec. exec.go has the types for commands in a container.
package engine
