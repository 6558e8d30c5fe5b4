package aws

import "context"

// Deprecated: Use [SecondaryAddress].
type Seat = SecondaryAddress

// Deprecated: Use [Instances.SecondaryAddresses].
func (c *Instances) Seats(ctx context.Context, ids []string) ([]SecondaryAddress, error) {
	return c.SecondaryAddresses(ctx, ids)
}

// Deprecated: Use [Bucket.ReadObject].
func (b *Bucket) ReadName(ctx context.Context, name string) ([]byte, error) {
	return b.ReadObject(ctx, name)
}

// Deprecated: Use [Bucket.WriteObject].
func (b *Bucket) ReplaceName(ctx context.Context, name string, body []byte) error {
	return b.WriteObject(ctx, name, body)
}
