package pki

import (
	"errors"
	"strings"
	"testing"
)

func newToken(t testing.TB) Token {
	t.Helper()
	k, err := NewToken(strings.Repeat("0f", 32))
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestTokenRoundTrip(t *testing.T) {
	k := newToken(t)
	got, err := ParseToken("\n " + k.String() + " \n")
	if err != nil || got != k {
		t.Fatalf("ParseToken = %v, %v, want the original token", got, err)
	}
	if again, err := TokenOf(k.PinnedCA(), k.Secret[:]); err != nil || again != k || again.Digest() != SecretDigest(k.Secret[:]) {
		t.Errorf("TokenOf = %v, %v, want the original token", again, err)
	}
	if other := newToken(t); other.Secret == k.Secret {
		t.Error("two tokens have the same secret")
	}
	if _, err := NewToken("abc"); err == nil {
		t.Error("an invalid CA digest was accepted")
	}
	if _, err := TokenOf(k.PinnedCA(), k.Secret[:15]); err == nil {
		t.Error("a short secret was accepted")
	}
}

// TestEveryTokenTypoIsDetected changes each character in turn, and checks that the error never
// reveals the token.
func TestEveryTokenTypoIsDetected(t *testing.T) {
	text := newToken(t).String()
	for i := range text {
		for _, wrong := range []byte{'a', 'b', '7', 'A', ' ', '0'} {
			if text[i] == wrong {
				continue
			}
			typo := text[:i] + string(wrong) + text[i+1:]
			if strings.TrimSpace(typo) == text {
				continue
			}
			_, err := ParseToken(typo)
			if !errors.Is(err, ErrToken) {
				t.Fatalf("character %d changed to %q: err = %v, want ErrToken", i, wrong, err)
			}
			if strings.Contains(err.Error(), text[10:30]) || strings.Contains(err.Error(), text[40:60]) {
				t.Fatalf("the error reveals the token: %v", err)
			}
		}
	}
	for _, bad := range []string{"", "orch1-", text[:len(text)-1], text + "a", "orch2-" + text[6:], strings.ToUpper(text)} {
		if _, err := ParseToken(bad); !errors.Is(err, ErrToken) {
			t.Errorf("invalid token of %d characters: err = %v, want ErrToken", len(bad), err)
		}
	}
}

func FuzzParseToken(f *testing.F) {
	f.Add(newToken(f).String())
	f.Add("orch1-")
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		k, err := ParseToken(text)
		if err != nil {
			if !errors.Is(err, ErrToken) {
				t.Fatal(err)
			}
			return
		}
		if k.String() != strings.TrimSpace(text) {
			t.Fatalf("%q parses as %q", text, k)
		}
	})
}
