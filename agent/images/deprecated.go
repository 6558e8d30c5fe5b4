package images

import (
	"context"
	"io"
	"time"
)

// Deprecated: Use [Store].
type Keeper = Store

// Deprecated: Use [RetryLaterError].
type Later = RetryLaterError

// Deprecated: Use [LocalImage].
type Local = LocalImage

// Deprecated: Use [ImageTransferer].
type Mover = ImageTransferer

// Deprecated: Use [UploadPlan].
type Wants = UploadPlan

// Deprecated: Use [ErrUploadRejected].
var ErrOffer = ErrUploadRejected

// Deprecated: Use [ErrImageNotFound].
var ErrNotHere = ErrImageNotFound

// Deprecated: Use [Store.LowDiskSpace].
func (s *Store) Short() (string, time.Time) { return s.LowDiskSpace() }

// Deprecated: Use [Store.PrepareUpload].
func (s *Store) Offered(ctx context.Context, o Offer, machine func(ctx context.Context, node string) (Machine, error)) (UploadPlan, error) {
	return s.PrepareUpload(ctx, o, machine)
}

// Deprecated: Use [Store.UploadLayer].
func (s *Store) Layer(key string, layer string, from int64, size int64, r io.Reader) error {
	return s.UploadLayer(key, layer, from, size, r)
}

// Deprecated: Use [Store.FinishUpload].
func (s *Store) Pushed(ctx context.Context, o Offer, config []byte) error {
	return s.FinishUpload(ctx, o, config)
}
