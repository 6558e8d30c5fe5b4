// Package enginetest has the contract tests that both container engines must pass, and the fixture and
// the service that their other tests share. Each engine's TestContract calls RunContract.
package enginetest
