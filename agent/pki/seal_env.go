package pki

import (
	"encoding/hex"
	"fmt"
	"strings"
)

// sealedPrefix marks a value of an environment that is sealed.
const sealedPrefix = "sealed:"

// SealText seals a value as text. purpose says what it is for; it opens for no other.
func SealText(key []byte, purpose, value string) (string, error) {
	sealed, err := Seal(key, purpose, []byte(value))
	if err != nil {
		return "", err
	}
	return sealedPrefix + hex.EncodeToString(sealed), nil
}

// OpenText returns the value that SealText sealed for that purpose.
func OpenText(key []byte, purpose, text string) (string, error) {
	sealed, ok := cutSealed(text)
	if !ok {
		return "", fmt.Errorf("%w: %s: it was never sealed", ErrSealed, purpose)
	}
	value, err := Open(key, purpose, sealed)
	return string(value), err
}

// SealEnv seals a secret value of a service as text for its spec. Its name is that of a
// variable, or the path of a file.
func SealEnv(key []byte, service, name, value string) (string, error) {
	return SealText(key, envPurpose(service, name), value)
}

// SealedEnv says whether a value is one that SealEnv made, by whatever key.
func SealedEnv(value string) bool {
	_, ok := cutSealed(value)
	return ok
}

// OpenEnv returns the value that SealEnv sealed for that service and name.
func OpenEnv(key []byte, service, name, value string) (string, error) {
	return OpenText(key, envPurpose(service, name), value)
}

func cutSealed(v string) ([]byte, bool) {
	text, ok := strings.CutPrefix(v, sealedPrefix)
	if !ok {
		return nil, false
	}
	b, err := hex.DecodeString(text)
	return b, err == nil
}

func envPurpose(service, name string) string { return "env " + service + " " + name }

// EncodeSealKey writes the key of a cluster as the file cluster.key holds it.
func EncodeSealKey(key []byte) []byte { return []byte(hex.EncodeToString(key) + "\n") }

// DecodeSealKey reads what EncodeSealKey wrote. No error shows what was read.
func DecodeSealKey(b []byte) ([]byte, error) {
	key, err := hex.DecodeString(strings.TrimSpace(string(b)))
	if err != nil || len(key) != SealKeyLen {
		return nil, fmt.Errorf("%w: the key of a cluster is %d hex digits", ErrSealed, 2*SealKeyLen)
	}
	return key, nil
}
