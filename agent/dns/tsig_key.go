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

// tsigKey signs what the server is asked (TSIG, RFC 8945).
type tsigKey struct{ name, algorithm, secret string }

// tsigAlgorithms that a key may have. Those of MD5 and SHA-1 are not among them.
var tsigAlgorithms = map[string]string{"hmac-sha224": dns.HmacSHA224, "hmac-sha256": dns.HmacSHA256, "hmac-sha384": dns.HmacSHA384, "hmac-sha512": dns.HmacSHA512}

var (
	// tokenRE matches strings and words too, because base64 can contain the // of a comment.
	tokenRE        = regexp.MustCompile(`"[^"\n]*"|(?:#|//).*|[^\s"#;{}]+`)
	keyStatementRE = regexp.MustCompile(`(?s)^key\s+"?([^\s"{]+)"?\s*\{(.*)\}\s*;?$`)
	keyClauseRE    = regexp.MustCompile(`(algorithm|secret)\s+"?([^\s";]+)"?\s*;`)
)

const keyFormatHint = "write it as 'tsig-keygen' does, or as one line: hmac-sha256:NAME:SECRET"

// readKey takes the file that nsupdate takes (-k), or one line as nsupdate has it (-y). Who can
// read it can rename the zone: it is for its owner alone.
func readKey(file string) (k tsigKey, err error) {
	info, err := os.Stat(file)
	if err != nil {
		return k, err
	}
	if info.Mode().Perm()&0o077 != 0 {
		return k, fmt.Errorf("%s can be read by others: chmod 600 %s", file, file)
	}
	b, err := os.ReadFile(file)
	if err != nil {
		return k, err
	}
	if k, err = parseKey(string(b)); err != nil {
		return k, fmt.Errorf("%s: %w", file, err) // never a part of what is in it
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
		return tsigKey{}, errors.New("its algorithm has to be one of hmac-sha224, -sha256, -sha384 and -sha512")
	}
	if secret, err := base64.StdEncoding.DecodeString(k.secret); err != nil || len(secret) == 0 {
		return tsigKey{}, errors.New("its secret is no base64; " + keyFormatHint)
	}
	return tsigKey{name: dns.CanonicalName(k.name), algorithm: algorithm, secret: k.secret}, nil
}
