package acts

import (
	"context"
	"crypto/subtle"
	"errors"
	"net/http"
	"strings"
	"time"

	"golang.org/x/crypto/bcrypt"
	"golang.org/x/sync/semaphore"
)

const (
	// unhashedLength is the length of a password as clients send it, and as older releases store it.
	// A bcrypt hash is longer.
	unhashedLength = 40
	// maxPendingHashes is how many requests may compute a hash or wait to.
	maxPendingHashes = 128
	// maxHashWait is how long a request waits for its turn. It is well below a proxy's timeout.
	maxHashWait = 10 * time.Second
)

var errHasherBusy = newRequestError(http.StatusServiceUnavailable,
	"the service is checking too many passwords at once; try again in a moment")

// passwordHasher computes one bcrypt hash at a time, so that a container with one CPU still serves
// its other requests and its health check. Never call it inside a transaction.
type passwordHasher struct {
	cost    int
	pending *semaphore.Weighted
	running *semaphore.Weighted
	// alwaysWait lifts maxPendingHashes and maxHashWait, because the original API never refuses a
	// sign-up for load. A request then waits until its client leaves, as it does for the database.
	alwaysWait bool
}

func newPasswordHasher() *passwordHasher {
	return &passwordHasher{
		cost:    bcrypt.DefaultCost,
		pending: semaphore.NewWeighted(maxPendingHashes),
		running: semaphore.NewWeighted(1),
	}
}

// run calls f when it is this caller's turn, or returns errHasherBusy.
func (h *passwordHasher) run(ctx context.Context, f func() error) error {
	if h.alwaysWait {
		return h.runInTurn(ctx, f)
	}

	if !h.pending.TryAcquire(1) {
		return errHasherBusy
	}
	defer h.pending.Release(1)

	ctx, cancel := context.WithTimeoutCause(ctx, maxHashWait, errHasherBusy)
	defer cancel()
	return h.runInTurn(ctx, f)
}

func (h *passwordHasher) runInTurn(ctx context.Context, f func() error) error {
	if err := h.running.Acquire(ctx, 1); err != nil {
		return context.Cause(ctx)
	}
	defer h.running.Release(1)

	return f()
}

// normalizePassword lower-cases a password, because clients send its hex digits in either case.
func normalizePassword(password string) []byte { return []byte(strings.ToLower(password)) }

func (h *passwordHasher) hash(ctx context.Context, password string) (string, error) {
	var hash []byte
	err := h.run(ctx, func() (err error) {
		hash, err = bcrypt.GenerateFromPassword(normalizePassword(password), h.cost)
		return err
	})
	return string(hash), err
}

// matches reports whether a password matches the stored one, which may not be hashed yet.
func (h *passwordHasher) matches(ctx context.Context, stored, password string) (bool, error) {
	if len(stored) == unhashedLength {
		return subtle.ConstantTimeCompare(normalizePassword(stored), normalizePassword(password)) == 1, nil
	}

	err := h.run(ctx, func() error { return bcrypt.CompareHashAndPassword([]byte(stored), normalizePassword(password)) })
	if errors.Is(err, bcrypt.ErrMismatchedHashAndPassword) {
		return false, nil
	}
	return err == nil, err
}

// encode returns what to store in db for a new password: its hash, or the password itself while an
// older acts may still be reading db.
func (h *passwordHasher) encode(ctx context.Context, db store, password string) (string, error) {
	hashed, err := db.hashesPasswords(ctx)
	if err != nil {
		return "", err
	}
	if !hashed {
		return password, nil
	}

	return h.hash(ctx, password)
}
