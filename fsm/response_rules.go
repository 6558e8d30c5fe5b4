package fsm

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

const (
	// MaxPage is the longest page of a service, in bytes: it is in the log.
	MaxPage = 16 << 10
	// maxResponseRules is how many headers, and how many redirects, a service may have.
	maxResponseRules = 64
)

// redirectTargetRE is where clients can be sent: a path, or a URL, whose host comes first.
var redirectTargetRE = regexp.MustCompile(`^(?:https?://([A-Za-z0-9._-]+)(?::[0-9]{1,5})?(?:/[!-~]*)?|/|/[!-.0-~][!-~]*)$`)

var headerRE = regexp.MustCompile("^[A-Za-z0-9!#$%&'*+.^_`|~-]{1,100}$")

// reservedHeaders are headers that say how an answer is sent, or are many by nature: none can be set for all.
var reservedHeaders = []string{"connection", "content-encoding", "content-length", "content-range", "date", "keep-alive", "set-cookie", "te", "trailer", "transfer-encoding", "upgrade"}

// checkResponseRules finds what is wrong with what a spec says of answers.
func (s Spec) checkResponseRules(check func(ok bool, key string, value any, want string)) {
	check(len(s.Headers) <= maxResponseRules, "headers", fmt.Sprintf("a list of %d", len(s.Headers)), fmt.Sprintf("at most %d", maxResponseRules))
	for _, k := range sortedKeys(s.Headers) {
		ours := slices.Contains(reservedHeaders, strings.ToLower(k)) || strings.HasPrefix(strings.ToLower(k), "x-orch-")
		check(headerRE.MatchString(k) && !ours, "headers."+k, "its name", "a header that does not say how the answer is sent, for example X-Frame-Options")
		check(len(s.Headers[k]) <= 4096 && strings.IndexFunc(s.Headers[k], func(r rune) bool { return r < ' ' || r > '~' }) < 0, "headers."+k, fmt.Sprintf("%q", s.Headers[k]), "one line of ASCII; empty takes the header away")
	}
	check(len(s.Redirect) <= maxResponseRules, "redirect", fmt.Sprintf("a list of %d", len(s.Redirect)), fmt.Sprintf("at most %d", maxResponseRules))
	for _, from := range sortedKeys(s.Redirect) {
		key, to := "redirect."+from, s.Redirect[from]
		parts := redirectTargetRE.FindStringSubmatch(to)
		good := parts != nil && !strings.ContainsAny(to, "?#")
		host := ""
		if good {
			host = parts[1]
		}
		check(good, key, fmt.Sprintf("%q", to), "where to: a URL such as https://shop.example.com, or a path such as /new")
		if !strings.HasPrefix(from, "/") {
			named := slices.ContainsFunc(s.Hosts, func(h string) bool { return NormalHost(h) == NormalHost(from) })
			check(named, key, "its name", "a path such as /old, or one of the service's hosts")
			check(!good || host != "" && NormalHost(host) != NormalHost(from), key, fmt.Sprintf("%q", to), "the URL of another name; this one leads back to itself")
			continue
		}
		old := strings.TrimSuffix(path.Clean(from), "/")
		check(!good || host != "" || to != old && !strings.HasPrefix(to, old+"/"), key, fmt.Sprintf("%q", to), "another path; this one leads back to itself")
	}
	check(s.Page == "" || strings.Contains(s.Page, "<"), "page", "a text", "HTML: it has a < somewhere")
	check(len(s.Page) <= MaxPage, "page", fmt.Sprintf("a page of %d bytes", len(s.Page)), fmt.Sprintf("at most %d; it may name pictures and styles that are elsewhere", MaxPage))
}
