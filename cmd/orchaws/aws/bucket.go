// Package aws contains orch's calls to AWS, other than those for snapshots and images: small
// write-once objects in an S3 bucket, the state of EC2 instances, and Elastic IPs.
//
// Requests use the caller's context, with the SDK's retry behaviour. Credentials come from the
// environment, the AWS configuration files or the instance role.
package aws

import (
	"context"
	"fmt"
	"io"
	"net/url"

	"orch/agent/lib/objects"
)

// Bucket stores small objects that are identified by a number or a name.
type Bucket struct {
	bucket *objects.S3
	url    string
}

// CheckBucket validates the URL of a bucket and returns its region.
func CheckBucket(bucketURL string) (region string, err error) {
	u, err := url.Parse(bucketURL)
	if err != nil || u.Scheme != "s3" || u.Host == "" || u.User != nil || u.Query().Get("region") == "" {
		return "", fmt.Errorf("%q: expected s3://BUCKET?region=REGION", bucketURL)
	}
	return u.Query().Get("region"), nil
}

// OpenBucket returns the bucket at the given URL. It makes no requests.
func OpenBucket(ctx context.Context, bucketURL string) (*Bucket, error) {
	if _, err := CheckBucket(bucketURL); err != nil {
		return nil, err
	}
	b, err := objects.OpenS3(ctx, bucketURL)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", bucketURL, err)
	}
	return &Bucket{b, bucketURL}, nil
}

// maxObjectSize limits how many bytes are read. A snapshot is up to 2 MiB.
const maxObjectSize = 16 << 20

// ReadObject returns the named object, or fs.ErrNotExist.
func (b *Bucket) ReadObject(ctx context.Context, name string) ([]byte, error) {
	r, _, err := b.bucket.Open(ctx, name)
	if err != nil {
		return nil, b.wrapError("read", name, err)
	}
	defer r.Close()
	body, err := io.ReadAll(io.LimitReader(r, maxObjectSize))
	return body, b.wrapError("read", name, err)
}

func numberedKey(number int) string { return fmt.Sprintf("%d.json", number) }

// Read returns the numbered object, or fs.ErrNotExist.
func (b *Bucket) Read(ctx context.Context, number int) ([]byte, error) {
	return b.ReadObject(ctx, numberedKey(number))
}

// Create writes a numbered object, or returns fs.ErrExist if it already exists. Only one of several
// concurrent callers succeeds
// (https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-writes.html).
func (b *Bucket) Create(ctx context.Context, number int, body []byte) error {
	return b.wrapError("write", numberedKey(number), b.bucket.Create(ctx, numberedKey(number), "application/json", body))
}

// Replace writes a numbered object, overwriting any existing one.
func (b *Bucket) Replace(ctx context.Context, number int, body []byte) error {
	return b.wrapError("write", numberedKey(number), b.bucket.Put(ctx, numberedKey(number), "application/json", body))
}

// WriteObject writes a named object, overwriting any existing one.
func (b *Bucket) WriteObject(ctx context.Context, name string, body []byte) error {
	return b.wrapError("write", name, b.bucket.Put(ctx, name, "text/plain", body))
}

// CreateObject writes a named object, or returns fs.ErrExist if it already exists.
func (b *Bucket) CreateObject(ctx context.Context, name string, body []byte) error {
	return b.wrapError("write", name, b.bucket.Create(ctx, name, "text/plain", body))
}

func (b *Bucket) wrapError(op, name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %s in %s: %w", op, name, b.url, err)
}
