package dns

import (
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/miekg/dns"
)

// tsigKey signs requests to the server (RFC 8945).
type tsigKey struct{ name, algorithm, secret string }

// tsigAlgorithms lists the supported algorithms. MD5 and SHA-1 are deliberately left out.
var tsigAlgorithms = map[string]string{
	"hmac-sha224": dns.HmacSHA224, "hmac-sha256": dns.HmacSHA256, "hmac-sha384": dns.HmacSHA384,
	"hmac-sha512": dns.HmacSHA512,
}

var (
	// tokenRE matches strings and words as well as comments, because base64 can contain //.
	tokenRE        = regexp.MustCompile(`"[^"\n]*"|(?:#|//).*|[^\s"#;{}]+`)
	keyStatementRE = regexp.MustCompile(`(?s)^key\s+"?([^\s"{]+)"?\s*\{(.*)\}\s*;?$`)
	keyClauseRE    = regexp.MustCompile(`(algorithm|secret)\s+"?([^\s";]+)"?\s*;`)
)

const keyFormatHint = "expected the output of 'tsig-keygen', or one line of the form hmac-sha256:NAME:SECRET"

// readKey reads a key file in the format of nsupdate -k, or a single line in the format of nsupdate
// -y. The key allows changes to the zone, so only its owner may have access to the file.
func readKey(file string) (k tsigKey, err error) {
	info, err := os.Stat(file)
	if err != nil {
		return k, err
	}
	if info.Mode().Perm()&0o077 != 0 {
		return k, fmt.Errorf("%s is readable by other users: run 'chmod 600 %s'", file, file)
	}
	b, err := os.ReadFile(file)
	if err != nil {
		return k, err
	}
	if k, err = parseKey(string(b)); err != nil {
		return k, fmt.Errorf("%s: %w", file, err) // never includes the file's contents
	}
	return k, nil
}

func dropComment(token string) string {
	if strings.HasPrefix(token, "#") || strings.HasPrefix(token, "//") {
		return ""
	}
	return token
}

func parseKey(text string) (k tsigKey, err error) {
	text = strings.TrimSpace(tokenRE.ReplaceAllStringFunc(text, dropComment))
	if m := keyStatementRE.FindStringSubmatch(text); m != nil {
		k.name = m[1]
		for _, c := range keyClauseRE.FindAllStringSubmatch(m[2], -1) {
			if c[1] == "secret" {
				k.secret = c[2]
			} else {
				k.algorithm = c[2]
			}
		}
	} else if p := strings.Split(text, ":"); len(p) == 3 {
		k = tsigKey{name: p[1], algorithm: p[0], secret: p[2]}
	}

	if _, ok := dns.IsDomainName(k.name); !ok || k.name == "" {
		return tsigKey{}, errors.New(keyFormatHint)
	}

	algorithm, ok := tsigAlgorithms[strings.ToLower(strings.TrimSuffix(k.algorithm, "."))]
	if !ok {
		return tsigKey{}, errors.New("unsupported algorithm: expected hmac-sha224, hmac-sha256, hmac-sha384 or hmac-sha512")
	}
	if secret, err := base64.StdEncoding.DecodeString(k.secret); err != nil || len(secret) == 0 {
		return tsigKey{}, errors.New("the secret is not valid base64; " + keyFormatHint)
	}

	return tsigKey{name: dns.CanonicalName(k.name), algorithm: algorithm, secret: k.secret}, nil
}
