package pki

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
)

// ErrToken means that a string is not a valid join token. The error never includes the string.
var ErrToken = errors.New("invalid join token")

// Token is a join token. The joining node authenticates the cluster by the CA digest, and the
// cluster authenticates the joining node by the secret.
type Token struct {
	CA     [sha256.Size]byte
	Secret [16]byte // 128 bits, infeasible to guess at any request rate
}

// A token has the form orch1-BODY. BODY is the lower-case base32 encoding of the digest, the
// secret, and a CRC-32C that covers both and the prefix, so that typos are detected.
const (
	tokenPrefix = "orch1-"
	tokenLen    = sha256.Size + 16 + 4
)

var (
	tokenEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)
	tokenCRC      = crc32.MakeTable(crc32.Castagnoli)
)

// NewToken generates a token for the cluster whose CA has the given Digest.
func NewToken(ca string) (Token, error) {
	var t Token
	if _, err := rand.Read(t.Secret[:]); err != nil {
		return t, err
	}
	return t, t.setCADigest(ca)
}

// TokenOf assembles a token from its parts.
func TokenOf(ca string, secret []byte) (Token, error) {
	var t Token
	if copy(t.Secret[:], secret) != len(t.Secret) || len(secret) != len(t.Secret) {
		return t, ErrToken
	}
	return t, t.setCADigest(ca)
}

func (t *Token) setCADigest(ca string) error {
	b, err := hex.DecodeString(ca)
	if err != nil || copy(t.CA[:], b) != len(t.CA) {
		return fmt.Errorf("token: invalid CA digest %q: expected a hex SHA-256", ca)
	}
	return nil
}

// String returns the full token, including the secret.
func (t Token) String() string {
	b := append(append(make([]byte, 0, tokenLen), t.CA[:]...), t.Secret[:]...)
	b = binary.BigEndian.AppendUint32(b, tokenChecksum(b))
	return tokenPrefix + tokenEncoding.EncodeToString(b)
}

// Digest identifies the secret in the cluster state, which stores the secret itself only in sealed
// form.
func (t Token) Digest() string { return hexDigest(t.Secret[:]) }

// PinnedCA returns the Digest of the CA.
func (t Token) PinnedCA() string { return hex.EncodeToString(t.CA[:]) }

func tokenChecksum(b []byte) uint32 {
	return crc32.Update(crc32.Checksum([]byte(tokenPrefix), tokenCRC), tokenCRC, b)
}

// ParseToken parses the output of String, ignoring surrounding whitespace.
func ParseToken(text string) (Token, error) {
	var t Token
	text = strings.TrimSpace(text)

	body, ok := strings.CutPrefix(text, tokenPrefix)
	switch {
	case text == "":
		return t, fmt.Errorf("%w: it is empty; run 'orchctl token show' on a cluster node to get one", ErrToken)
	case !ok:
		return t, fmt.Errorf("%w: expected the prefix %q; run 'orchctl token show' on a cluster node to get one", ErrToken, tokenPrefix)
	case len(body) != tokenEncoding.EncodedLen(tokenLen):
		return t, fmt.Errorf("%w: got %d characters, expected %d: copy the whole line",
			ErrToken, len(text), len(tokenPrefix)+tokenEncoding.EncodedLen(tokenLen))
	}

	b, err := tokenEncoding.DecodeString(body)
	if err != nil || tokenEncoding.EncodeToString(b) != body { // unused trailing bits must be zero
		return t, fmt.Errorf("%w: it contains an invalid character: copy it again", ErrToken)
	}
	if binary.BigEndian.Uint32(b[tokenLen-4:]) != tokenChecksum(b[:tokenLen-4]) {
		return t, fmt.Errorf("%w: checksum mismatch, probably a typo: copy it again", ErrToken)
	}

	copy(t.CA[:], b)
	copy(t.Secret[:], b[len(t.CA):])
	return t, nil
}

// SecretDigest returns the Digest of a token with the given secret.
func SecretDigest(secret []byte) string { return hexDigest(secret) }
