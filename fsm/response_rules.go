package fsm

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

const (
	// MaxPage limits a service's error page, in bytes, because it is stored in the log.
	MaxPage = 16 << 10
	// maxResponseRules limits the headers of a service, and separately its redirects.
	maxResponseRules = 64
)

// redirectTargetRE matches a redirect target: a path, or a URL whose host is the first group.
var redirectTargetRE = regexp.MustCompile(`^(?:https?://([A-Za-z0-9._-]+)(?::[0-9]{1,5})?(?:/[!-~]*)?|/|/[!-.0-~][!-~]*)$`)

var headerRE = regexp.MustCompile("^[A-Za-z0-9!#$%&'*+.^_`|~-]{1,100}$")

// reservedHeaders cannot be set on all responses, because they control framing or have multiple
// values.
var reservedHeaders = []string{"connection", "content-encoding", "content-length", "content-range", "date", "keep-alive", "set-cookie",
	"te", "trailer", "transfer-encoding", "upgrade"}

// checkResponseRules validates the headers, redirects, error page and proxy options of a spec.
func (s Spec) checkResponseRules(check func(ok bool, key string, value any, want string)) {
	check(len(s.Headers) <= maxResponseRules, "headers", len(s.Headers), fmt.Sprintf("at most %d entries", maxResponseRules))
	for _, k := range sortedKeys(s.Headers) {
		reserved := slices.Contains(reservedHeaders, strings.ToLower(k)) || strings.HasPrefix(strings.ToLower(k), "x-orch-")
		check(headerRE.MatchString(k) && !reserved, "headers."+k, "", "invalid or reserved header name: use a header such as X-Frame-Options")
		check(len(s.Headers[k]) <= 4096 && strings.IndexFunc(s.Headers[k], func(r rune) bool { return r < ' ' || r > '~' }) < 0, "headers."+k, fmt.Sprintf("%q", s.Headers[k]), "one line of ASCII; an empty value removes the header")
	}

	check(len(s.Redirect) <= maxResponseRules, "redirect", len(s.Redirect), fmt.Sprintf("at most %d entries", maxResponseRules))
	for _, from := range sortedKeys(s.Redirect) {
		key, to := "redirect."+from, s.Redirect[from]
		parts := redirectTargetRE.FindStringSubmatch(to)
		valid := parts != nil && !strings.ContainsAny(to, "?#")
		host := ""
		if valid {
			host = parts[1]
		}
		check(valid, key, fmt.Sprintf("%q", to), "a URL such as https://shop.example.com, or a path such as /new")

		if !strings.HasPrefix(from, "/") {
			listed := slices.ContainsFunc(s.Hosts, func(h string) bool { return NormalHost(h) == NormalHost(from) })
			check(listed, key, fmt.Sprintf("%q", from), "a path such as /old, or one of the service's hosts")
			leavesHost := host != "" && NormalHost(host) != NormalHost(from)
			check(!valid || leavesHost, key, fmt.Sprintf("%q", to),
				"a URL with a different host; this one would cause a redirect loop")
			continue
		}

		old := strings.TrimSuffix(path.Clean(from), "/")
		leavesPath := to != old && !strings.HasPrefix(to, old+"/")
		check(!valid || host != "" || leavesPath, key, fmt.Sprintf("%q", to),
			"a different path; this one would cause a redirect loop")
	}

	check(s.Page == "" || strings.Contains(s.Page, "<"), "page", "plain text", "HTML")
	check(len(s.Page) <= MaxPage, "page", len(s.Page), fmt.Sprintf("at most %d bytes; link to external images and styles instead", MaxPage))
	s.checkProxyOptions(check)
}
