package snapshot

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"

	"orch/agent/lib/objects"
)

// bucketDirectory is the store of s3://BUCKET/DIR. Earlier releases ignored DIR, so it also finds and
// deletes the files at the top of the bucket.
type bucketDirectory struct {
	objectStore
	top objectStore
}

func (b bucketDirectory) List(ctx context.Context, prefix string) iter.Seq2[objects.Object, error] {
	return func(yield func(objects.Object, error) bool) {
		for o, err := range b.top.List(ctx, prefix) {
			// Credentials may be limited to the directory.
			if !errors.Is(err, fs.ErrPermission) && !yield(o, err) {
				return
			}
		}
		b.objectStore.List(ctx, prefix)(yield)
	}
}

func (b bucketDirectory) Open(ctx context.Context, key string) (io.ReadSeekCloser, int64, error) {
	return b.locate(ctx, key).Open(ctx, key)
}

func (b bucketDirectory) Delete(ctx context.Context, key string) error {
	return b.locate(ctx, key).Delete(ctx, key)
}

func (b bucketDirectory) locate(ctx context.Context, key string) objectStore {
	for o := range b.top.List(ctx, key) {
		if o.Key == key {
			return b.top
		}
	}
	return b.objectStore
}
