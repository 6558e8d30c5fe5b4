package acme

import (
	"fmt"
	"net/url"
	"strings"

	"golang.org/x/crypto/acme"
)

// DirectoryURL returns the directory URL of an ACME server, given either that URL or the name of a
// well-known public server.
func DirectoryURL(text string) (string, error) {
	switch strings.ToLower(strings.ReplaceAll(strings.TrimSpace(text), " ", "")) {
	case "letsencrypt", "let'sencrypt", "letsencrypt.org":
		return acme.LetsEncryptURL, nil
	case "letsencrypt-staging":
		return "https://acme-staging-v02.api.letsencrypt.org/directory", nil
	}
	u, err := url.Parse(strings.TrimSpace(text))
	if err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil {
		return "", fmt.Errorf("invalid ACME server %q: expected letsencrypt, letsencrypt-staging, or a directory URL such as https://acme.example/directory", text)
	}
	return u.String(), nil
}
