package registry

import "context"

// Deprecated: Use [ExplainError].
func Said(host string, err error) error { return ExplainError(host, err) }

// Deprecated: Use [Keychain].
type Keys = Keychain

// Deprecated: Use [NewKeychain].
func NewKeys(stored func(host string) (user string, password string, ok bool, err error)) *Keychain {
	return NewKeychain(stored)
}

// Deprecated: Use [RateLimitError].
type Limited = RateLimitError

// Deprecated: Use [Keychain.CheckRateLimit].
func (k *Keychain) Limit(ctx context.Context, image string, err error) error {
	return k.CheckRateLimit(ctx, image, err)
}

// Deprecated: Use [Keychain.AuthHeader].
func (k *Keychain) For(ctx context.Context, n Name) (string, error) { return k.AuthHeader(ctx, n) }

// Deprecated: Use [DockerHub].
const Hub = DockerHub
