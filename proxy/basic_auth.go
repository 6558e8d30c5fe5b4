package proxy

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"net/http"
	"strings"
	"sync/atomic"

	"golang.org/x/crypto/bcrypt"
)

// maxCredentials limits the bytes of "user:password". bcrypt reads only 72 bytes of a password.
const maxCredentials = 512

// basicAuth checks the passwords of one service (RFC 7617).
type basicAuth struct {
	users map[string]*authUser
	// unknown stands in for a user that does not exist, so that rejecting it takes as long.
	unknown   authUser
	salt      [16]byte
	challenge *localResponse
}

type authUser struct {
	hash []byte
	// verified is a salted digest of the last credentials that matched. bcrypt is too slow to run
	// for every request.
	verified atomic.Pointer[[sha256.Size]byte]
}

func newBasicAuth(service string, hashes map[string]string) *basicAuth {
	a := &basicAuth{users: map[string]*authUser{}, challenge: &localResponse{
		status: http.StatusUnauthorized, message: "this service requires a valid user name and password", limit: limitAuth,
		fields: `WWW-Authenticate: Basic realm="` + service + `", charset="UTF-8"` + "\r\n", customPage: pageUnauthorized,
	}}
	rand.Read(a.salt[:])
	for name, hash := range hashes {
		a.users[name] = &authUser{hash: []byte(hash)}
		a.unknown.hash = a.users[name].hash
	}
	return a
}

// check returns nil if the value of Authorization has a user's name and password.
func (a *basicAuth) check(ctx context.Context, queue *hashQueue, client clientKey, authorization string) error {
	var buf [len(a.salt) + maxCredentials]byte
	salted := appendCredentials(append(buf[:0], a.salt[:]...), authorization)
	name, password, ok := bytes.Cut(salted[len(a.salt):], []byte(":"))
	if !ok {
		return a.challenge
	}
	user, digest := a.users[string(name)], sha256.Sum256(salted)
	if user == nil {
		user = &a.unknown
	}
	if user.isVerified(digest) {
		return nil
	}
	return a.verify(ctx, queue, client, user, string(password), digest)
}

// verify checks a password against the user's hash, and caches a match.
func (a *basicAuth) verify(ctx context.Context, queue *hashQueue, client clientKey, user *authUser, password string, digest [sha256.Size]byte) error {
	matched := false
	// A browser sends many requests at once, and only the first of them has to be hashed.
	needed := func() bool {
		matched = user.isVerified(digest)
		return !matched
	}
	err := queue.run(ctx, client, needed, func() {
		if matched = bcrypt.CompareHashAndPassword(user.hash, []byte(password)) == nil && user != &a.unknown; matched {
			user.verified.Store(&digest)
		}
	})
	if err == nil && !matched {
		return a.challenge
	}
	return err
}

func (u *authUser) isVerified(digest [sha256.Size]byte) bool {
	known := u.verified.Load()
	return known != nil && subtle.ConstantTimeCompare(known[:], digest[:]) == 1
}

// appendCredentials appends the "user:password" in an Authorization value, or nothing if it is
// malformed.
func appendCredentials(b []byte, authorization string) []byte {
	scheme, encoded, _ := strings.Cut(authorization, " ")
	if !equalFold(scheme, "basic") || base64.StdEncoding.DecodedLen(len(encoded)) > maxCredentials {
		return b
	}
	decoded, err := base64.StdEncoding.AppendDecode(b, trimOWS(unsafeBytes(encoded)))
	if err != nil {
		return b
	}
	return decoded
}
