package acme

import (
	"bytes"
	"encoding/base64"
	"errors"
	"testing"
)

func TestExternalAccountBinding(t *testing.T) {
	secret := base64.RawURLEncoding.EncodeToString(bytes.Repeat([]byte{0xfb, 0xff}, 16))
	s, challenges := startPebble(t, map[string]string{"customer": secret})
	if err := s.Register(t.Context(), ""); !errors.Is(err, ErrBindingRequired) {
		t.Errorf("without a binding: err = %v, want ErrBindingRequired", err)
	}
	s.Binding = &Binding{KeyID: "customer", HMACKey: bytes.Repeat([]byte("x"), 32)}
	if err := s.Register(t.Context(), ""); err == nil {
		t.Error("a wrong HMAC key was accepted")
	}
	var err error
	if s.Binding, err = ParseBinding("customer", secret+"\n"); err != nil {
		t.Fatal(err)
	}
	if err := s.Register(t.Context(), ""); err != nil {
		t.Fatal(err)
	}
	s.Binding = nil // the key is not stored, so nothing after the registration may need it
	if err := s.Register(t.Context(), ""); err != nil {
		t.Errorf("registering again: %v", err)
	}
	if _, err := s.Obtain(t.Context(), "shop.example", challenges.present); err != nil {
		t.Errorf("ordering: %v", err)
	}
}

func FuzzParseBinding(f *testing.F) {
	f.Add([]byte{0xfb, 0xff, 0xfe, 1})
	f.Add([]byte("not base64!"))
	f.Fuzz(func(t *testing.T, key []byte) {
		if b, err := ParseBinding("id", string(key)); err == nil && len(b.HMACKey) == 0 {
			t.Errorf("ParseBinding(%q) accepted an empty key", key)
		}
		for _, encoding := range []*base64.Encoding{base64.RawURLEncoding, base64.URLEncoding, base64.StdEncoding} {
			text := encoding.EncodeToString(key)
			if b, err := ParseBinding("id", text); len(key) > 0 && (err != nil || !bytes.Equal(b.HMACKey, key)) {
				t.Errorf("ParseBinding(%q) = %v, %v, want %x", text, b, err, key)
			}
		}
	})
}
