package pki

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
)

// ErrSealed means that a sealed value cannot be decrypted with this key.
var ErrSealed = errors.New("cannot decrypt sealed value")

// SealKeyLen is the length of a cluster key in bytes.
const SealKeyLen = 32

// sealVersion is the first byte of a sealed value. Version 1 is AES-256-GCM with an HMAC of the
// purpose and plaintext as the nonce. Sealing is therefore deterministic, so an unchanged spec
// compares as unchanged. After 2^24 values, the probability that two share a nonce is 2^-48.
const sealVersion = 1

// NewSealKey generates a cluster key.
func NewSealKey() []byte {
	b := make([]byte, SealKeyLen)
	rand.Read(b) // never fails (crypto/rand)
	return b
}

// Seal encrypts text with key. The result can only be opened with the same purpose.
func Seal(key []byte, purpose string, text []byte) ([]byte, error) {
	aead, mac, err := deriveKeys(key)
	if err != nil {
		return nil, err
	}
	h := hmac.New(sha256.New, mac)
	h.Write([]byte(purpose))
	h.Write([]byte{0})
	h.Write(text)
	nonce := h.Sum(nil)[:aead.NonceSize()]
	return aead.Seal(append([]byte{sealVersion}, nonce...), nonce, text, []byte(purpose)), nil
}

// Open decrypts the output of Seal.
func Open(key []byte, purpose string, sealed []byte) ([]byte, error) {
	aead, _, err := deriveKeys(key)
	if err != nil {
		return nil, err
	}
	headerLen := 1 + aead.NonceSize()
	if len(sealed) < headerLen || sealed[0] != sealVersion {
		return nil, fmt.Errorf("%w: %s: unknown format", ErrSealed, purpose)
	}
	text, err := aead.Open(nil, sealed[1:headerLen], sealed[headerLen:], []byte(purpose))
	if err != nil {
		return nil, fmt.Errorf("%w: %s: wrong key or corrupt data", ErrSealed, purpose)
	}
	return text, nil
}

func deriveKeys(key []byte) (cipher.AEAD, []byte, error) {
	if len(key) != SealKeyLen {
		return nil, nil, fmt.Errorf("%w: expected a cluster key of %d bytes, got %d", ErrSealed, SealKeyLen, len(key))
	}
	enc, err := hkdf.Key(sha256.New, key, nil, "orch seal", 32)
	if err != nil {
		return nil, nil, err
	}
	mac, err := hkdf.Key(sha256.New, key, nil, "orch seal nonce", 32)
	if err != nil {
		return nil, nil, err
	}
	block, err := aes.NewCipher(enc)
	if err != nil {
		return nil, nil, err
	}
	aead, err := cipher.NewGCM(block)
	return aead, mac, err
}
