package pki

import (
	"encoding/hex"
	"fmt"
	"strings"
)

// sealedPrefix marks a sealed environment value.
const sealedPrefix = "sealed:"

// SealText seals a value and encodes it as text. It can only be opened with the same purpose.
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
		return "", fmt.Errorf("%w: %s: the value is not sealed", ErrSealed, purpose)
	}
	value, err := Open(key, purpose, sealed)
	return string(value), err
}

// SealEnv seals a service's secret as text for its spec. name is a variable name or a file path.
func SealEnv(key []byte, service, name, value string) (string, error) {
	return SealText(key, envPurpose(service, name), value)
}

// SealedEnv reports whether value has the form that SealEnv produces, regardless of the key.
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

// EncodeSealKey encodes a cluster key in the format of the cluster.key file.
func EncodeSealKey(key []byte) []byte { return []byte(hex.EncodeToString(key) + "\n") }

// DecodeSealKey decodes the output of EncodeSealKey. Its errors never include the input.
func DecodeSealKey(b []byte) ([]byte, error) {
	key, err := hex.DecodeString(strings.TrimSpace(string(b)))
	if err != nil || len(key) != SealKeyLen {
		return nil, fmt.Errorf("%w: expected a cluster key of %d hex digits", ErrSealed, 2*SealKeyLen)
	}
	return key, nil
}
