// Package registry parses image references and finds registry credentials. Tokens expire, so
// credentials are looked up for every request and never cached.
//
// It owns access to Docker credential helpers and to Amazon ECR. Images are pulled by the container
// engine, with its own mirrors, proxies and certificates. This package contacts a registry only for
// what the engine does not provide: how long to wait after a rate limit, the configuration of an
// image that is not present, and the layers that the containerd store skipped (WriteArchive).
package registry

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
)

// DockerHub is the registry of references that do not name one.
const DockerHub = "docker.io"

// Name is a parsed image reference.
type Name struct {
	Registry   string // host or host:port
	Repository string // including the registry, such as docker.io/library/nginx
	Digest     string // set if the reference is pinned to a digest
	target     authn.Resource
}

// Parse parses an image reference such as nginx:1.27 or registry.example/acme/shop@sha256:….
func Parse(image string) (Name, error) {
	ref, err := name.ParseReference(image, name.WeakValidation)
	if err != nil {
		return Name{}, fmt.Errorf("invalid image reference %q (%w); expected a name such as nginx:1.27 or registry.example/acme/shop:7",
			image, err)
	}
	n := Name{Registry: Host(ref.Context().RegistryStr()), target: ref.Context()}
	n.Repository = n.Registry + "/" + ref.Context().RepositoryStr()
	if d, ok := ref.(name.Digest); ok {
		n.Digest = d.DigestStr()
	}
	return n, nil
}

// Pinned returns the immutable reference to digest in this repository.
func (n Name) Pinned(digest string) string { return n.Repository + "@" + digest }

// Host returns the canonical host name of a registry that has aliases.
func Host(host string) string {
	switch host {
	case "index.docker.io", "registry-1.docker.io", "hub.docker.com":
		return DockerHub
	}
	return host
}

// ParseHost parses a registry host entered by a user, with or without https://.
func ParseHost(text string) (string, error) {
	host := strings.TrimRight(strings.TrimPrefix(strings.TrimPrefix(strings.TrimSpace(text), "https://"), "http://"), "/")
	r, err := name.NewRegistry(host, name.StrictValidation)
	if err != nil || host == "" {
		return "", fmt.Errorf("invalid registry %q: expected a host such as registry.example, registry.example:5000 or docker.io", text)
	}
	return Host(r.RegistryStr()), nil
}

// Keychain finds registry credentials.
type Keychain struct {
	stored func(host string) (user, password string, ok bool, err error)
}

// NewKeychain returns a keychain that tries the stored credentials first, then Docker's config.json
// and its credential helpers, and finally the machine's IAM role for Amazon ECR.
func NewKeychain(stored func(host string) (user, password string, ok bool, err error)) *Keychain {
	return &Keychain{stored}
}

// AuthHeader returns the credentials for an image's registry, encoded for the Docker Engine API. An
// empty string means anonymous access.
func (k *Keychain) AuthHeader(ctx context.Context, n Name) (auth string, err error) {
	err = k.WithAuth(ctx, n, func(found string) error {
		auth = found
		return nil
	})
	return auth, err
}

// WithAuth calls request with the credentials that AuthHeader returns. If Docker's configuration or
// its credential helper fails, the request is anonymous, because the image may be public. That
// failure is reported only if request returns a rejection classified by ExplainError.
func (k *Keychain) WithAuth(ctx context.Context, n Name, request func(auth string) error) error {
	a, configErr, err := k.authenticator(ctx, n.target)
	if err != nil {
		return fmt.Errorf("credentials for %s: %w", n.Registry, err)
	}

	c, err := authn.Authorization(ctx, a)
	if err != nil {
		return fmt.Errorf("credentials for %s: %w", n.Registry, err)
	}

	auth := ""
	if *c != (authn.AuthConfig{}) {
		if auth, err = encodeAuthHeader(*c, n.Registry); err != nil {
			return err
		}
	}

	err = request(auth)
	if configErr != nil && (errors.Is(err, ErrUnauthorized) || errors.Is(err, ErrDenied) || errors.Is(err, ErrNotFound)) {
		return fmt.Errorf("%w; Docker's credentials on this node could not be read: %w", err, sanitizedError{configErr})
	}

	return err
}

// authenticator finds the credentials for a registry. configErr is the reason why Docker's
// credentials were skipped.
func (k *Keychain) authenticator(ctx context.Context, target authn.Resource) (a authn.Authenticator, configErr, err error) {
	user, password, ok, err := k.stored(Host(target.RegistryStr()))
	if err != nil || ok {
		return authn.FromConfig(authn.AuthConfig{Username: user, Password: password}), nil, err
	}
	if a, configErr = authn.Resolve(ctx, authn.DefaultKeychain, target); configErr == nil && a != authn.Anonymous {
		return a, nil, nil
	}
	a, err = ecrAuthenticator(ctx, target.RegistryStr())
	return a, configErr, err
}

// encodeAuthHeader returns the value of the engine API's X-Registry-Auth header.
func encodeAuthHeader(c authn.AuthConfig, server string) (string, error) {
	b, err := json.Marshal(map[string]string{
		"username": c.Username, "password": c.Password, "auth": c.Auth, "identitytoken": c.IdentityToken, "registrytoken": c.RegistryToken,
		"serveraddress": server,
	})
	return base64.URLEncoding.EncodeToString(b), err
}
