package proxy

import (
	"bytes"
	"errors"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// differenceKind is the kind of message that a difference applies to.
type differenceKind string

const (
	kindRequest     differenceKind = "Requests"
	kindChunkedBody differenceKind = "Chunked bodies"
	kindResponse    differenceKind = "Responses"
	kindExchange    differenceKind = "Connections"
)

// stricterSide says which implementation rejects the input.
type stricterSide string

const (
	nativeRejects  stricterSide = "orch rejects"
	netHTTPRejects stricterSide = "only net/http rejects"
	bothAccept     stricterSide = "both accept" // but parse it differently
)

// knownDifference is an intended difference from net/http. docs/reference/http.md explains it under its name,
// below the heading for its kind and side.
type knownDifference struct {
	kind      differenceKind
	name      string
	stricter  stricterSide
	example   string
	matches   func(*comparison) bool                 // reports whether this difference explains a rejection
	normalize func(native, reference *parsedMessage) // removes this difference from two accepted results
}

// appliesTo reports whether the difference can occur in a comparison of the given kind. A request
// that net/http rejects is also rejected as part of a whole exchange.
func (d *knownDifference) appliesTo(kind differenceKind) bool {
	return d.kind == kind || kind == kindExchange && d.kind == kindRequest && d.stricter == netHTTPRejects
}

const requestTail = " HTTP/1.1\r\nHost: h\r\n\r\n"

var knownDifferences = []knownDifference{
	{kindRequest, "bare LF line ending", nativeRejects, "GET / HTTP/1.1\nHost: h\n\n", rejectedByNative(errLineEnding), nil},
	{kindRequest, "obsolete line folding", nativeRejects, "GET / HTTP/1.1\r\nHost: h\r\nX: a\r\n b\r\n\r\n", rejectedByNative(nil, `\n[ \t]`), nil},
	{kindRequest, "both Content-Length and Transfer-Encoding", nativeRejects, "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n", rejectedByNative(errBothLengths), nil},
	{kindRequest, "chunked encoding in HTTP/1.0", nativeRejects, "POST / HTTP/1.0\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n", rejectedByNative(errTransferEncoding, `HTTP/1\.0\r\n`), nil},
	{kindRequest, "Content-Length with more than 18 digits", nativeRejects, "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 0000000000000000005\r\n\r\n", rejectedByNative(errContentLength, `(?i)\ncontent-length:[ \t]*[0-9]{19,}`), nil},
	{kindRequest, "version other than 1.0 and 1.1", nativeRejects, "GET / HTTP/1.2\r\nHost: h\r\n\r\n", rejectedByNative(errVersion, ` HTTP/1\.[2-9]\r\n`), nil},
	{kindRequest, "fragment in the target", nativeRejects, "GET /a#b" + requestTail, rejectedByNative(errTarget, `^\S+ \S*#`), nil},
	{kindRequest, "non-ASCII bytes in the query", bothAccept, "GET /?\xc3\xa9" + requestTail, nil, normalizeNonASCII},
	{kindRequest, "target with another scheme", nativeRejects, "GET ftp://h/" + requestTail, rejectedByNative(errTarget, `^\S+ [A-Za-z][A-Za-z0-9+.-]*:`), nil},
	{kindRequest, "absolute target with a query and no path", nativeRejects, "GET http://h?x" + requestTail, rejectedByNative(errTarget, `^\S+ (?i:http)://[^/ ]*\?`), nil},
	{kindRequest, "absolute target that disagrees with Host", nativeRejects, "GET http://other/" + requestTail, rejectedByNative(errHost, `^\S+ (?i:http)://`), nil},
	{kindRequest, "malformed Host", nativeRejects, "GET / HTTP/1.1\r\nHost: a:b\r\n\r\n", rejectedByNative(errHost, `(?i)\nhost:[^\r]*[^\r]`), nil},
	{kindRequest, "expectation other than 100-continue", nativeRejects, "POST / HTTP/1.1\r\nHost: h\r\nExpect: 100-continue, x\r\nContent-Length: 3\r\n\r\n", rejectedByNative(errExpect), nil},
	{kindRequest, "too many header fields", nativeRejects, "GET / HTTP/1.1\r\nHost: h\r\n" + strings.Repeat("X: y\r\n", maxHeaderFields) + "\r\n", rejectedByNative(errTooManyFields), nil},
	{kindRequest, "more than 64 Connection options", nativeRejects, "GET / HTTP/1.1\r\nHost: h\r\nConnection: " + strings.Repeat("a,", 65) + "\r\n\r\n", rejectedByNative(errTooManyOptions), nil},
	{kindRequest, "target too long", nativeRejects, "GET /" + strings.Repeat("x", maxTargetBytes) + requestTail, rejectedByNative(errTargetTooLong), nil},
	{kindRequest, "unescaped special characters in the target", bothAccept, "GET /{" + requestTail, nil, normalizeEscapes},
	{kindRequest, "absolute target and Host that differ in case", bothAccept, "GET http://H/" + requestTail, nil, func(native, reference *parsedMessage) {
		reference.host = strings.ToLower(reference.host)
		native.host = strings.ToLower(native.host)
	}},

	{kindRequest, "percent-encoding in the host of an absolute target", netHTTPRejects, "GET http://%68/ HTTP/1.1\r\nHost: %68\r\n\r\n", rejectedByNetHTTP(`(?m)^\S+ (?i:http)://[^/ ]*%`), nil},
	{kindRequest, "equal Content-Length values spelled differently", netHTTPRejects, "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 5\r\nContent-Length: 05\r\n\r\n", rejectedByNetHTTP(`(?is)\ncontent-length:.*\ncontent-length:`, `(?i)\ncontent-length:[ \t]*0[0-9]`), nil},

	{kindChunkedBody, "space after the chunk size", nativeRejects, "5 \r\nhello\r\n0\r\n\r\n", rejectedByNative(errChunk, `[0-9A-Fa-f][ \t]+[\r;]`), nil},
	{kindChunkedBody, "control characters in a chunk extension", nativeRejects, "5;\x01\r\nhello\r\n0\r\n\r\n", rejectedByNative(errChunk, `;[^\n]*[\x00-\x08\x0b-\x1f\x7f]`), nil},
	{kindChunkedBody, "unterminated quoted chunk extension", nativeRejects, "5;a=\"b\r\nhello\r\n0\r\n\r\n", rejectedByNative(errChunk, `;[^\n]*"`), nil},
	{kindChunkedBody, "chunk extension too long", nativeRejects, "5;" + strings.Repeat("x", maxChunkLine) + "\r\nhello\r\n0\r\n\r\n", rejectedByNative(errChunk, `;[^\n]{200}`), nil},
	{kindChunkedBody, "bare LF line ending in a trailer", nativeRejects, "0\r\nX: y\n\r\n\r\n", rejectedByNative(errChunk, `[^\r]\n`), nil},
	{kindChunkedBody, "space in a trailer name", nativeRejects, "0\r\nX : y\r\n\r\n", rejectedByNative(errChunk, `\n[^\n: ]+ [^\n:]*:`), nil},
	{kindChunkedBody, "obsolete line folding in a trailer", nativeRejects, "0\r\nX: y\r\n z\r\n\r\n", rejectedByNative(errChunk, `\n[ \t]`), nil},

	{kindResponse, "both Content-Length and Transfer-Encoding in a response", nativeRejects, "HTTP/1.1 200 OK\r\nContent-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n", rejectedByNative(nil, `(?i)\ncontent-length:`, `(?i)\ntransfer-encoding:`), nil},
	{kindResponse, "chunked encoding in an HTTP/1.0 response", nativeRejects, "HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n", rejectedByNative(nil, `^HTTP/1\.0`, `(?i)\ntransfer-encoding:`), nil},
	{kindResponse, "response version other than 1.0 and 1.1", nativeRejects, "HTTP/1.7 200 OK\r\n\r\n", rejectedByNative(nil, `^HTTP/([^1]\.|1\.[^01])`), nil},
	{kindResponse, "invalid status code", nativeRejects, "HTTP/1.1 099 X\r\n\r\n", rejectedByNative(nil, `^HTTP/1\.[01] *[0+-]`), nil},
	{kindResponse, "response Content-Length with more than 18 digits", nativeRejects, "HTTP/1.1 200 OK\r\nContent-Length: 0000000000000000005\r\n\r\n", rejectedByNative(nil, `(?i)\ncontent-length:[ \t]*[0-9]{19,}`), nil},
	{kindResponse, "framing header listed in Connection", nativeRejects, "HTTP/1.1 200 OK\r\nConnection: content-length\r\nContent-Length: 5\r\n\r\n", rejectedByNative(nil, `(?i)\nconnection:`), nil},
	{kindResponse, "more than 64 Connection options in a response", nativeRejects, "HTTP/1.1 200 OK\r\nConnection: " + strings.Repeat("a,", 65) + "\r\nContent-Length: 0\r\n\r\n", rejectedByNative(nil, `(?i)\nconnection:[^\n]*(,[^\n]*){64}`), nil},
	{kindResponse, "equal response Content-Length values spelled differently", netHTTPRejects, "HTTP/1.1 200 OK\r\nContent-Length: 5\r\nContent-Length: 05\r\n\r\n", rejectedByNetHTTP(`(?is)\ncontent-length:.*\ncontent-length:`, `(?i)\ncontent-length:[ \t]*0[0-9]`), nil},
	{kindExchange, "request without Host", bothAccept, "GET / HTTP/1.0\r\n\r\n", nil, func(native, reference *parsedMessage) {
		if native.host == "" {
			reference.host = ""
		}
	}},
	{kindExchange, "escaping of the forwarded target", bothAccept, "GET /{ HTTP/1.1\r\nHost: h\r\n\r\n", nil, normalizeEscapes},
	{kindExchange, "non-ASCII bytes in the forwarded query", bothAccept, "GET /?\xc3\xa9" + requestTail, nil, normalizeNonASCII},
	{kindExchange, "Host from an absolute target", bothAccept, "GET http://H/ HTTP/1.1\r\nHost: h\r\n\r\n", nil, func(native, reference *parsedMessage) {
		for _, r := range []*parsedMessage{native, reference} {
			r.host, r.fields = strings.ToLower(r.host), strings.ToLower(r.fields)
		}
	}},
	{kindExchange, "empty lines before a request", netHTTPRejects, "GET / HTTP/1.1\r\nHost: h\r\n\r\n\r\nGET / HTTP/1.1\r\nHost: h\r\n\r\n", rejectedByNetHTTP(`^\r\n|\r\n\r\n\r\n|[^\n]\r\n[!-~]+ \S+ HTTP/1\.[01]\r\n`), nil},
	{kindResponse, "too many response header fields", nativeRejects, "HTTP/1.1 200 OK\r\n" + strings.Repeat("X: y\r\n", maxResponseFields+1) + "\r\n", rejectedByNative(errResponseTooLarge), nil},
	{kindResponse, "malformed framing header", nativeRejects, "HTTP/1.1 200 OK\r\nContent-Length : 0\r\n\r\n", rejectedByNative(errResponseFraming, `(?i)content-length|transfer-encoding`), nil},
	{kindResponse, "malformed status line", netHTTPRejects, "HTTP/1.1 200OK\r\n\r\n", rejectedByNetHTTP(`^HTTP/1\.[01] [ \t]*[0-9]{3}[^ 0-9]`), nil},
	{kindResponse, "invalid framing without a body", netHTTPRejects, "HTTP/1.1 204 No Content\r\nContent-Length: -1\r\n\r\n", rejectedByNetHTTP(`^HTTP/1\.[01] +(1..|204|304)`, `(?i)content-length|transfer-encoding`), nil},
	{kindResponse, "malformed header line", netHTTPRejects, "HTTP/1.1 200 OK\r\nX: a\x01\r\nno colon\r\n\r\n", rejectedByNetHTTP(`[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]|\r[^\n]|\n[ \t]|\n[^:\r\n]+\r?\n|\n:|\n[^:\n]*[^-!#$%&'*+.^_\x60|~0-9A-Za-z:\n][^:\n]*:|^HTTP/1\.[01] +\t`), nil},
}

// rejectedByNative matches input that contains every pattern, that net/http accepts, and that the
// native path rejects with err, or with any error if err is nil.
func rejectedByNative(err error, patterns ...string) func(*comparison) bool {
	matches := matchesAll(patterns)
	return func(v *comparison) bool {
		return v.nativeErr != nil && (err == nil || errors.Is(v.nativeErr, err)) && v.referenceErr == nil && matches(v.in)
	}
}

// rejectedByNetHTTP matches input that contains every pattern and that only net/http rejects.
func rejectedByNetHTTP(patterns ...string) func(*comparison) bool {
	matches := matchesAll(patterns)
	return func(v *comparison) bool { return v.nativeErr == nil && v.referenceErr != nil && matches(v.in) }
}

func matchesAll(patterns []string) func([]byte) bool {
	var all []*regexp.Regexp
	for _, p := range patterns {
		all = append(all, regexp.MustCompile(p))
	}
	return func(b []byte) bool {
		return !slices.ContainsFunc(all, func(p *regexp.Regexp) bool { return !p.Match(b) })
	}
}

// normalizeEscapes escapes the native target as net/url would.
func normalizeEscapes(native, reference *parsedMessage) {
	if url, err := url.ParseRequestURI(native.target); err == nil {
		native.target = url.RequestURI()
	}
}

// normalizeNonASCII escapes the query of net/http's target, which keeps it as it is.
func normalizeNonASCII(_, reference *parsedMessage) {
	reference.target = string(escapeTarget([]byte(reference.target)))
}

// TestKnownDifferencesAreDocumented checks that docs/reference/http.md explains exactly the listed
// differences.
func TestKnownDifferencesAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/http.md")
	if err != nil {
		t.Fatal(err)
	}
	written := map[string]string{}
	heading := ""
	for _, m := range regexp.MustCompile(`(?m)^#+ (.*)$|^- \*([^*]+)\*: \S.{8,}$`).FindAllSubmatch(page, -1) {
		if m[2] == nil {
			heading = string(m[1])
			continue
		}
		written[string(m[2])] = heading
	}
	if n := bytes.Count(page, []byte("\n- *")); n != len(written) {
		t.Errorf("only %d of %d entries have a unique name and a reason", len(written), n)
	}
	for _, d := range knownDifferences {
		if want := string(d.kind) + " that " + string(d.stricter); written[d.name] != want {
			t.Errorf("%q is documented under %q, want %q", d.name, written[d.name], want)
		}
		delete(written, d.name)
	}
	for name := range written {
		t.Errorf("%q is documented but not in knownDifferences", name)
	}
}
