package logs

import (
	"encoding/base64"
	"encoding/hex"
	"math/rand/v2"
	"strings"
	"testing"
)

func TestFoldPath(t *testing.T) {
	for target, want := range map[string]string{
		"/":                                       "/",
		"/orders/17?token=secret":                 "/orders/:id",
		"/orders/7/items/2026-03-01/":             "/orders/:id/items/:id/",
		"http://user:pw@shop.example/cart#part":   "/cart",
		"/api/v2/oauth2/2fa/order-history":        "/api/v2/oauth2/2fa/order-history",
		"/helloworld.Greeter/GetUserProfile":      "/helloworld.Greeter/GetUserProfile",
		"/.well-known/healthcheck/notifications":  "/.well-known/healthcheck/notifications",
		"/u/ann%40example.com/x;session=abc":      "/u/:id.com/:id",
		"/static/main.3f9a1c07.js":                "/static/:id.js",
		"/f/0b9e6c1a-aaaa-4bbb-8ccc-ddddeeeeffff": "/f/:id",
		"/order-7/user42":                         "/:id/:id",
		"/pay/cus_NffrFeUfNV2Hib":                 "/pay/:id",
		"/b%C3%BCcher/b\u00fccher":                "/b%C3%BCcher/b%C3%BCcher",
		"/<b>/\x1b[31m/%zz":                       "/:id/:id/:id",
		strings.Repeat("/page", 100):              strings.Repeat("/page", 39) + "/...",
	} {
		if got := foldPath(target); got != want {
			t.Errorf("foldPath(%q) = %q, want %q", target, got, want)
		}
	}
}

func TestRandomTokensAreFolded(t *testing.T) {
	random, token := rand.NewChaCha8([32]byte{}), make([]byte, 16)
	for range 10_000 {
		random.Read(token)
		for _, text := range []string{hex.EncodeToString(token), base64.RawURLEncoding.EncodeToString(token)} {
			if got := foldPath("/" + text); got != "/:id" {
				t.Errorf("token %s is stored as %s", text, got)
			}
		}
	}
}

func FuzzFoldPath(f *testing.F) {
	f.Add("/orders/17/b%C3%BCcher.html?a=b")
	f.Fuzz(func(t *testing.T, target string) {
		got := foldPath(target)
		isForbidden := func(r rune) bool { return r <= ' ' || r > '~' || r == '?' }
		if len(got) > maxPath+4 || strings.ContainsFunc(got, isForbidden) {
			t.Errorf("foldPath(%q) = %q, want short and printable text without a query", target, got)
		}
	})
}
