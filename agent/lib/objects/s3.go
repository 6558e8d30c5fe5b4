// Package objects stores objects by key in an S3 bucket or a local directory. Objects are written
// whole, and must fit in memory. The package owns access to both backends and the format of their
// URLs.
//
// A missing object or bucket yields fs.ErrNotExist, and a conditional write to an existing object
// yields fs.ErrExist. Methods use the caller's context, with the retry behaviour of the AWS SDK.
// Callers must close the readers that they open. The package imports nothing else from this
// project, so any package may use it like a library.
package objects

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go"
	gcaws "gocloud.dev/aws"
)

// Object is an entry in a listing.
type Object struct {
	Key string
	At  time.Time // last modification time
}

// S3 is a bucket, optionally restricted to a key prefix.
type S3 struct {
	client       *s3.Client
	name, prefix string
	encryption   types.ServerSideEncryption
	kmsKey       *string
	sendsMD5     bool // instead of the SDK's checksum; a bucket with Object Lock requires one of them
}

// OpenS3 opens s3://BUCKET?region=REGION without making a request. Credentials come from the
// environment, the AWS configuration files or the instance role. The other supported parameters are
// prefix, ssetype, kmskeyid, accelerate, disable_https, use_path_style, and those of
// https://pkg.go.dev/gocloud.dev/aws#V2ConfigFromURLParams.
func OpenS3(ctx context.Context, bucketURL string) (*S3, error) {
	u, err := url.Parse(bucketURL)
	if err != nil || u.Scheme != "s3" || u.Host == "" {
		return nil, errors.New("invalid bucket URL: expected s3://BUCKET?region=REGION")
	}

	q := u.Query()
	take := func(key string) string { defer q.Del(key); return q.Get(key) }
	b := &S3{name: u.Host, prefix: escapeKey(take("prefix"))}
	if key := take("kmskeyid"); key != "" {
		b.kmsKey = &key
	}

	if kind := take("ssetype"); kind != "" {
		for _, known := range b.encryption.Values() {
			if strings.EqualFold(kind, string(known)) {
				b.encryption = known
			}
		}
		if b.encryption == "" {
			return nil, fmt.Errorf("ssetype=%s: expected one of %v", kind, b.encryption.Values())
		}
	}

	var options []func(*s3.Options)
	for _, x := range []struct {
		key string
		set func(o *s3.Options, enabled bool)
	}{
		{"accelerate", func(o *s3.Options, enabled bool) { o.UseAccelerate = enabled }},
		{"disable_https", func(o *s3.Options, enabled bool) { o.EndpointOptions.DisableHTTPS = enabled }},
		{"use_path_style", func(o *s3.Options, enabled bool) { o.UsePathStyle = enabled }},
		{"s3ForcePathStyle", func(o *s3.Options, enabled bool) { o.UsePathStyle = enabled }}, // former name of use_path_style
	} {
		value := take(x.key)
		if value == "" {
			continue
		}
		enabled, err := strconv.ParseBool(value)
		if err != nil {
			return nil, fmt.Errorf("%s=%s: expected true or false", x.key, value)
		}
		options = append(options, func(o *s3.Options) { x.set(o, enabled) })
	}

	cfg, err := gcaws.V2ConfigFromURLParams(ctx, q)
	if err != nil {
		return nil, err
	}

	// Otherwise every read from a server without checksums logs a line to standard error.
	quiet := func(o *s3.Options) { o.DisableLogOutputChecksumValidationSkipped = true }

	// Ceph and other servers refuse the trailing checksum that the SDK sends by default.
	compatible := func(o *s3.Options) {
		if (q.Has("endpoint") || o.BaseEndpoint != nil) && !q.Has("request_checksum_calculation") {
			o.RequestChecksumCalculation, b.sendsMD5 = aws.RequestChecksumCalculationWhenRequired, true
		}
	}
	b.client = s3.NewFromConfig(cfg, append(options, quiet, compatible)...)
	return b, nil
}

// escapeKey escapes a key as gocloud.dev/blob does, because existing buckets were written with that
// library.
func escapeKey(key string) string { return strings.ReplaceAll(key, "../", "..__0x2f__") }

// WithPrefix returns a view of the objects under an additional prefix.
func (s S3) WithPrefix(prefix string) *S3 {
	s.prefix += prefix
	return &s
}

// Put writes an object atomically, overwriting any existing one.
func (s *S3) Put(ctx context.Context, key, contentType string, body []byte) error {
	return s.put(ctx, key, contentType, body, nil)
}

// Create writes an object only if it does not exist. Only one of several concurrent callers
// succeeds (https://docs.aws.amazon.com/AmazonS3/latest/userguide/conditional-writes.html).
func (s *S3) Create(ctx context.Context, key, contentType string, body []byte) error {
	return s.put(ctx, key, contentType, body, aws.String("*"))
}

func (s *S3) put(ctx context.Context, key, contentType string, body []byte, ifNoneMatch *string) error {
	in := &s3.PutObjectInput{
		Bucket: &s.name, Key: aws.String(s.prefix + key), Body: bytes.NewReader(body), IfNoneMatch: ifNoneMatch,
		ServerSideEncryption: s.encryption, SSEKMSKeyId: s.kmsKey,
	}
	if contentType != "" {
		in.ContentType = &contentType
	}
	if s.sendsMD5 {
		sum := md5.Sum(body)
		in.ContentMD5 = aws.String(base64.StdEncoding.EncodeToString(sum[:]))
	}
	_, err := s.client.PutObject(ctx, in)
	return translateError(err)
}

// Open returns a reader for an object, and its size.
func (s *S3) Open(ctx context.Context, key string) (io.ReadSeekCloser, int64, error) {
	in := s3.GetObjectInput{Bucket: &s.name, Key: aws.String(s.prefix + key)}
	out, err := s.client.GetObject(ctx, &in)
	if err != nil {
		return nil, 0, translateError(err)
	}
	size := aws.ToInt64(out.ContentLength)
	return NewReader(out.Body, size, func(from int64) (io.ReadCloser, error) {
		rest := in
		rest.Range = aws.String(fmt.Sprintf("bytes=%d-", from))
		out, err := s.client.GetObject(ctx, &rest)
		if err != nil {
			return nil, translateError(err)
		}
		return out.Body, nil
	}), size, nil
}

// List iterates over the objects whose keys start with prefix, in key order.
func (s *S3) List(ctx context.Context, prefix string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		pages := s3.NewListObjectsV2Paginator(s.client, &s3.ListObjectsV2Input{Bucket: &s.name, Prefix: aws.String(s.prefix + prefix)})
		for pages.HasMorePages() {
			page, err := pages.NextPage(ctx)
			if err != nil {
				yield(Object{}, translateError(err))
				return
			}
			for _, x := range page.Contents {
				if !yield(Object{strings.TrimPrefix(aws.ToString(x.Key), s.prefix), aws.ToTime(x.LastModified)}, nil) {
					return
				}
			}
		}
	}
}

// Delete removes an object. S3 does not report whether it existed.
func (s *S3) Delete(ctx context.Context, key string) error {
	_, err := s.client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: &s.name, Key: aws.String(s.prefix + key)})
	return translateError(err)
}

// translateError maps S3 errors to those of package fs. It drops the request ID, so that
// a repeated failure has the same text.
func translateError(err error) error {
	var responseErr *awshttp.ResponseError
	code := ""
	if apiErr, ok := errors.AsType[smithy.APIError](err); ok {
		code, err = apiErr.ErrorCode(), fmt.Errorf("%s: %s", apiErr.ErrorCode(), apiErr.ErrorMessage())
	} else if errors.As(err, &responseErr) &&
		(responseErr.HTTPStatusCode() == http.StatusNotFound || responseErr.HTTPStatusCode() == http.StatusMovedPermanently) {
		code = "NotFound"
	}

	switch code {
	case "NoSuchBucket", "NoSuchKey", "NotFound", "ObjectNotInActiveTierError":
		return fmt.Errorf("%w: %w", fs.ErrNotExist, err)
	case "AccessDenied":
		return fmt.Errorf("%w: %w", fs.ErrPermission, err)
	case "PreconditionFailed":
		return fmt.Errorf("%w: %w", fs.ErrExist, err)
	}

	return err
}
