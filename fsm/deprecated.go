package fsm

import (
	"context"
	"fmt"
)

// Wait returns the state once index has been applied. It fails if the store stops or ctx ends first.
//
// Deprecated: Use Next and View.
func (s *Store) Wait(ctx context.Context, index uint64) (*State, error) {
	for {
		next, fatal := s.Next(), s.Fatal()
		if v := s.View(); v.Applied >= index {
			return v, nil
		}
		if fatal != nil {
			return nil, fatal
		}
		select {
		case <-next:
		case <-ctx.Done():
			return nil, fmt.Errorf("wait for index %d (applied is %d): %w", index, s.View().Applied, context.Cause(ctx))
		}
	}
}

// Ordered returns the names that need a certificate from the ACME server, as if no own
// certificate ever expired.
//
// Deprecated: Use ACMENames.
func (s *State) Ordered() []string { return s.ACMENames(-1 << 63) }
