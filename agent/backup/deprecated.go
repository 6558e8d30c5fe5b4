package backup

import "context"

// Close does nothing and returns nil.
//
// Deprecated: A Destination holds no open files or connections of its own, so it needs no closing.
func (d *Destination) Close() error { return nil }

// Deprecated: Use [Destination].
type Place = Destination

// Deprecated: Use [OpenDestination].
func OpenPlace(ctx context.Context, to string) (*Destination, error) { return OpenDestination(ctx, to) }

// Deprecated: Use [ValidateDestination].
func CheckPlace(to string) error { return ValidateDestination(to) }

// Deprecated: Use [ErrInvalidDestination].
var ErrPlace = ErrInvalidDestination
