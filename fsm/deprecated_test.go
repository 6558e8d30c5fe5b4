package fsm

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

func TestWaitEndsAtIndexCancelOrFatalError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := NewStore()
		wait := func(ctx context.Context, index uint64) <-chan error {
			done := make(chan error, 1)
			go func() {
				v, err := s.Wait(ctx, index)
				if err == nil && v.Applied < index {
					t.Errorf("Wait(%d) returned the state at %d", index, v.Applied)
				}
				done <- err
			}()
			return done
		}
		ctx, cancel := context.WithCancel(t.Context())
		reached, canceled, stopped := wait(t.Context(), 2), wait(ctx, 9), wait(t.Context(), 9)
		for index := uint64(1); index <= 2; index++ {
			synctest.Wait()
			applyToStore(t, s, index, Note{What: "note"})
		}
		if err := <-reached; err != nil {
			t.Errorf("Wait for an applied index = %v, want nil", err)
		}
		cancel()
		if err := <-canceled; !errors.Is(err, context.Canceled) {
			t.Errorf("Wait after cancel = %v, want context.Canceled", err)
		}
		s.Apply(3, 1, []byte("not a command"))
		if err := <-stopped; !errors.Is(err, ErrCorrupt) {
			t.Errorf("Wait after a corrupt entry = %v, want ErrCorrupt", err)
		}
	})
}
