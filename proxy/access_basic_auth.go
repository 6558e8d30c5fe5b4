package proxy

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"hash/maphash"
	"net/http"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/bcrypt"

	"orch/proxy/http1"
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
	if !http1.EqualFold(scheme, "basic") || base64.StdEncoding.DecodedLen(len(encoded)) > maxCredentials {
		return b
	}
	decoded, err := base64.StdEncoding.AppendDecode(b, http1.TrimOWS(unsafeBytes(encoded)))
	if err != nil {
		return b
	}
	return decoded
}

const (
	hashShards      = 64
	maxHashWaiters  = 256 // for each shard; more than the streams of one HTTP/2 connection
	maxHashWait     = 10 * time.Second
	coresPerHashRun = 4
)

var errHashingBusy = &localResponse{
	status: http.StatusServiceUnavailable, message: "too many passwords are being checked; try again in a moment", limit: limitHashing,
}

// hashQueue bounds the CPU time that a node spends on password hashes. Clients are spread over
// shards that take turns, so one that sends many passwords does not lock the others out.
type hashQueue struct {
	seed    maphash.Seed
	running chan struct{}
	shards  [hashShards]hashShard
}

type hashShard struct {
	waiters atomic.Int32
	first   chan struct{} // held by the waiter that is next
}

func newHashQueue() *hashQueue {
	q := &hashQueue{seed: maphash.MakeSeed(), running: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/coresPerHashRun))}
	for i := range q.shards {
		q.shards[i].first = make(chan struct{}, 1)
	}
	return q
}

func (q *hashQueue) shardOf(client clientKey) *hashShard {
	return &q.shards[maphash.Comparable(q.seed, client)%hashShards]
}

// run calls hash when it is the client's turn, unless needed returns false after a wait.
func (q *hashQueue) run(ctx context.Context, client clientKey, needed func() bool, hash func()) error {
	shard := q.shardOf(client)
	defer shard.waiters.Add(-1)
	if shard.waiters.Add(1) > maxHashWaiters {
		return errHashingBusy
	}

	timeout := time.After(maxHashWait)
	for _, semaphore := range [...]chan struct{}{shard.first, q.running} {
		select {
		case semaphore <- struct{}{}:
			defer func() { <-semaphore }()
		case <-timeout:
			return errHashingBusy
		case <-ctx.Done():
			return errClientGone
		}

		if !needed() {
			return nil
		}
	}

	hash()
	return nil
}

// A request has only one Authorization field, so a page that sends its own token cannot also send the
// password. The login cookie stands in for the password. It is a signature of the host.

// loginCookiePrefix differs from that of every sticky cookie.
const loginCookiePrefix = "orch_login="

// privateResponse keeps a shared cache from serving a response to clients that have no password.
const privateResponse = "Cache-Control: private\r\n"

// checkLogin admits a request that has the login cookie or a password, and removes the cookie from h.
func (rs *requestState) checkLogin(ctx context.Context, client clientKey, h *http1.Header) error {
	mac := hmac.New(sha256.New, rs.service.LoginKey)
	mac.Write(appendNormalizedHost(nil, rs.host))
	cookie := loginCookiePrefix + base64.RawURLEncoding.EncodeToString(mac.Sum(nil))

	valid := false
	// There may be several, because another host of the domain can set a cookie of the same name.
	others := slices.DeleteFunc(strings.Split(h.Get("Cookie"), ";"), func(pair string) bool {
		pair = strings.TrimSpace(pair)
		valid = valid || hmac.Equal([]byte(pair), []byte(cookie))
		return pair == "" || strings.HasPrefix(pair, loginCookiePrefix)
	})
	h.Del("Cookie")
	if len(others) > 0 {
		h.Add("Cookie", strings.TrimSpace(strings.Join(others, ";")))
	}

	if valid {
		rs.loginFields = privateResponse
		return nil
	}

	if err := rs.service.auth.check(ctx, rs.proxy.hashing, client, h.Get("Authorization")); err != nil {
		return err
	}

	if rs.secure {
		cookie += "; Secure"
	}
	rs.loginFields = "Set-Cookie: " + cookie + "; Path=/; HttpOnly; SameSite=Lax\r\n" + privateResponse
	return nil
}
