package acts

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// conversionInterval is how long a process runs before it hashes the passwords that an older
	// acts stored. By then a rolling update has finished or been rolled back. The conversion repeats
	// at this interval, because it may be interrupted, and an older acts may add users later.
	conversionInterval = 10 * time.Minute
	// conversionPause is the pause after each password, which leaves CPU time for requests.
	conversionPause = 100 * time.Millisecond
)

// runPasswordConversion converts passwords periodically until ctx is done.
func (s *Service) runPasswordConversion(ctx context.Context) error {
	for sleep(ctx, s.conversionInterval) == nil {
		n, err := s.convertPasswords(ctx)
		if n > 0 {
			s.log.Info("hashed the passwords that an older acts had stored", "count", n)
		}
		if err != nil && ctx.Err() == nil {
			s.log.Error("failed to convert the passwords that an older acts had stored", "reason", err)
		}
	}
	return nil
}

// convertPasswords marks the database, so that new passwords are hashed, and hashes the stored ones.
func (s *Service) convertPasswords(ctx context.Context) (converted int, err error) {
	if err := s.store.startHashing(ctx); err != nil {
		return 0, fmt.Errorf("mark the database: %w", err)
	}

	for previous := ""; ; converted++ {
		u, err := s.store.nextUnhashedUser(ctx, previous)
		if errors.Is(err, errNotFound) {
			return converted, s.store.eraseRemnants(ctx)
		}
		if err != nil {
			return converted, err
		}

		hash, err := s.hasher.hash(ctx, u.Password)
		if err != nil {
			return converted, err
		}

		err = s.store.convertPassword(ctx, u, hash)
		if errors.Is(err, errPasswordChanged) {
			return converted, nil // another process is probably converting too, so leave the rest to it
		}
		if err != nil {
			return converted, err
		}

		previous = u.Username
		if err := sleep(ctx, conversionPause); err != nil {
			return converted + 1, err
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
