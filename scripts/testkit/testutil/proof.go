package testutil

import (
	"context"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"testing"
)

// The variables that scripts/run/release sets for the tests of a proof.
const (
	ProofPackageVariable = "PROOF_PACKAGE"
	ProofCaseVariable    = "PROOF_CASE"
	ProofSeedVariable    = "PROOF_SEED"
	ProofCutsVariable    = "PROOF_CUTS"
)

// ProofPackage returns the path of the .deb under test. It skips the test unless the release check runs
// it, for which the test needs an entry in scripts/run/release/proofs.go.
func ProofPackage(t testing.TB) string {
	t.Helper()
	deb := os.Getenv(ProofPackageVariable)
	if deb == "" {
		const reason = "belongs to make release-check; make help-all lists the target of each proof"
		failIfNamed(t, reason)
		t.Skip(reason)
	}
	return deb
}

// MachinesPackage returns the path of the .deb for a test of `make test-machines`, and skips it in other runs.
func MachinesPackage(t testing.TB) string {
	t.Helper()
	deb := os.Getenv("PACKAGE")
	if deb == "" || !RunsSlowTier() {
		const reason = "belongs to make test-machines"
		failIfNamed(t, reason+", which sets "+SlowVariable+"=1, and PACKAGE to a .deb")
		t.Skip(reason)
	}
	return deb
}

// ProofCase returns the CASE that was given to make. It is empty for a whole proof.
func ProofCase() string { return os.Getenv(ProofCaseVariable) }

// interruption ends at the first signal. Later signals are ignored, because the tests are then cleaning up.
var interruption = sync.OnceValues(func() (context.Context, context.CancelFunc) {
	return signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
})

// InterruptibleContext is t.Context, but also ends at Ctrl-C. The test then fails and runs its cleanups,
// which the signal would otherwise skip.
func InterruptibleContext(t testing.TB) context.Context {
	parent, _ := interruption()
	ctx, cancel := context.WithCancel(parent)
	context.AfterFunc(t.Context(), cancel)
	return ctx
}
