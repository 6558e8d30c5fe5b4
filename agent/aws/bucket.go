// Package aws is all that orch asks of Amazon but for snapshots and images: objects of a
// bucket that are put there once, and what has become of a machine.
//
// Each method is one request under the caller's ctx, retried as the SDK does. Credentials come
// from the environment, the AWS files or the machine's role, never from here.
package aws

import (
	"context"
	"fmt"
	"io"
	"net/url"

	"orch/agent/aws/objects"
)

// Bucket holds small objects that have numbers or names.
type Bucket struct {
	bucket *objects.S3
	url    string
}

// CheckBucket says what is wrong with the URL of a bucket, and returns its region.
func CheckBucket(to string) (region string, err error) {
	u, err := url.Parse(to)
	if err != nil || u.Scheme != "s3" || u.Host == "" || u.User != nil || u.Query().Get("region") == "" {
		return "", fmt.Errorf("%q: write it as s3://BUCKET?region=REGION", to)
	}
	return u.Query().Get("region"), nil
}

// OpenBucket asks nobody yet.
func OpenBucket(ctx context.Context, to string) (*Bucket, error) {
	if _, err := CheckBucket(to); err != nil {
		return nil, err
	}
	b, err := objects.OpenS3(ctx, to)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", to, err)
	}
	return &Bucket{b, to}, nil
}

// maxObjectSize bounds what is read, in bytes: a snapshot is up to 2 MiB.
const maxObjectSize = 16 << 20

// ReadName returns fs.ErrNotExist where there is no such object.
func (b *Bucket) ReadName(ctx context.Context, name string) ([]byte, error) {
	r, _, err := b.bucket.Open(ctx, name)
	if err != nil {
		return nil, b.wrapError("read", name, err)
	}
	defer r.Close()
	body, err := io.ReadAll(io.LimitReader(r, maxObjectSize))
	return body, b.wrapError("read", name, err)
}

func numberedKey(number int) string { return fmt.Sprintf("%d.json", number) }

// Read returns the object of a number, or fs.ErrNotExist.
func (b *Bucket) Read(ctx context.Context, number int) ([]byte, error) {
	return b.ReadName(ctx, numberedKey(number))
}

// Create puts an object where there is none, else it returns fs.ErrExist. Of several callers
// one succeeds (https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-writes.html).
func (b *Bucket) Create(ctx context.Context, number int, body []byte) error {
	return b.wrapError("write", numberedKey(number), b.bucket.Create(ctx, numberedKey(number), "application/json", body))
}

// Replace puts an object whatever is there.
func (b *Bucket) Replace(ctx context.Context, number int, body []byte) error {
	return b.wrapError("write", numberedKey(number), b.bucket.Put(ctx, numberedKey(number), "application/json", body))
}

// ReplaceName is Replace for what has a name.
func (b *Bucket) ReplaceName(ctx context.Context, name string, body []byte) error {
	return b.wrapError("write", name, b.bucket.Put(ctx, name, "text/plain", body))
}

func (b *Bucket) wrapError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %s of %s: %w", op, name, b.url, err)
}
