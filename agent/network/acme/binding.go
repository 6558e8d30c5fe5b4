package acme

import (
	"encoding/base64"
	"errors"
	"strings"
)

// Binding ties a new ACME account to a customer account at the CA (RFC 8555, 7.3.4). It is
// needed only to register.
type Binding struct {
	KeyID   string
	HMACKey []byte
}

// ErrBindingRequired means that the server creates no account without a Binding.
var ErrBindingRequired = errors.New("the server requires external account binding: get a key ID and an HMAC key from the CA, and pass --eab-kid ID --eab-key-file FILE")

// ParseBinding decodes the credentials in the form that a CA issues them. It returns nil if both
// are empty. Its errors never contain the key.
func ParseBinding(keyID, hmacKey string) (*Binding, error) {
	keyID, hmacKey = strings.TrimSpace(keyID), strings.TrimSpace(hmacKey)
	if keyID == "" && hmacKey == "" {
		return nil, nil
	}
	if keyID == "" || hmacKey == "" {
		return nil, errors.New("external account binding needs both a key ID (--eab-kid) and an HMAC key (--eab-key-file)")
	}
	// The RFC asks for base64url, but some CAs add padding or use the standard alphabet.
	key, err := base64.RawURLEncoding.DecodeString(strings.NewReplacer("+", "-", "/", "_").Replace(strings.TrimRight(hmacKey, "=")))
	if err != nil || len(key) == 0 {
		return nil, errors.New("--eab-key-file: expected only the HMAC key, in base64url as the CA shows it")
	}
	return &Binding{KeyID: keyID, HMACKey: key}, nil
}
