package e2e

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"mime/multipart"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// visitor sends requests as a browser does, and records what it observes. An unexpected response
// fails the test, but the visit goes on, so that one fault does not hide another.
type visitor struct {
	t    *testing.T
	ctx  context.Context
	name string
	ip   string

	// Every URL leads to one of these, so that both runs of an application get the same Host.
	webAddr, tlsAddr string

	client       *http.Client
	observations []observation
}

func newVisitor(t *testing.T, ctx context.Context, ip string, roots *x509.CertPool) *visitor {
	t.Helper()
	cookies, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}

	v := &visitor{t: t, ctx: ctx, ip: ip}
	v.client = &http.Client{
		Transport:     &http.Transport{DialContext: v.dial, TLSClientConfig: &tls.Config{RootCAs: roots}},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Jar:           cookies,
		Timeout:       3 * time.Minute,
	}
	t.Cleanup(v.client.CloseIdleConnections)
	return v
}

func (v *visitor) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(v.ip)}}
	if strings.HasSuffix(addr, ":443") {
		return dialer.DialContext(ctx, network, v.tlsAddr)
	}
	return dialer.DialContext(ctx, network, v.webAddr)
}

// fetch returns a response with its decompressed body, and records nothing. headers are pairs of name and value.
func (v *visitor) fetch(method, address, body string, headers ...string) (*http.Response, string, error) {
	req, err := http.NewRequestWithContext(v.ctx, method, address, strings.NewReader(body))
	if err != nil {
		return nil, "", err
	}

	headers = append([]string{"Accept-Encoding", "gzip", "Connection", "keep-alive", "Referer", address}, headers...)
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	resp, err := v.client.Do(req)
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()

	var reader io.Reader = resp.Body
	if resp.Header.Get("Content-Encoding") == "gzip" && method != http.MethodHead {
		if reader, err = gzip.NewReader(resp.Body); err != nil {
			return nil, "", err
		}
	}
	content, err := io.ReadAll(reader)
	return resp, string(content), err
}

// page is a response that the visitor has received.
type page struct {
	visitor *visitor
	observation
	host   string // of the request
	header http.Header
	body   string
}

// send records the response to a request.
func (v *visitor) send(wantStatus int, method, address, body string, headers ...string) page {
	v.t.Helper()
	p := page{visitor: v, observation: observation{step: method + " " + address, facts: map[fact]string{}}}
	resp, content, err := v.fetch(method, address, body, headers...)
	if err != nil {
		v.t.Fatalf("%s: %v", v.name, err)
	}

	p.host = resp.Request.URL.Host
	p.header = resp.Header
	p.body = content
	p.status = resp.StatusCode
	v.observations = append(v.observations, p.observation)
	if p.status != wantStatus {
		v.t.Errorf("%s: %s: status = %d, want %d: %.300s", v.name, p.step, p.status, wantStatus, content)
	}

	p.record("response Transfer-Encoding", strings.Join(resp.TransferEncoding, ", "))
	for name, values := range resp.Header {
		p.record("response "+name, strings.Join(values, ", "))
	}
	return p
}

func (v *visitor) get(address string) page {
	v.t.Helper()
	return v.send(http.StatusOK, http.MethodGet, address, "")
}

// head repeats its request, because a body that a server wrongly sends may or may not arrive with the header.
func (v *visitor) head(address string) {
	v.t.Helper()
	for range 20 {
		v.send(http.StatusOK, http.MethodHead, address, "")
	}
}

func (v *visitor) post(wantStatus int, address string, form url.Values, headers ...string) page {
	v.t.Helper()
	headers = append(headers, "Content-Type", "application/x-www-form-urlencoded")
	return v.send(wantStatus, http.MethodPost, address, form.Encode(), headers...)
}

// upload posts a form with the file notes.txt, and expects a redirect.
func (v *visitor) upload(address string, form url.Values, fileField, content string) {
	v.t.Helper()
	var body bytes.Buffer
	parts := multipart.NewWriter(&body)
	for name := range form {
		parts.WriteField(name, form.Get(name)) // a buffer does not fail
	}
	file, _ := parts.CreateFormFile(fileField, "notes.txt")
	io.WriteString(file, content)
	parts.Close()

	v.send(http.StatusFound, http.MethodPost, address, body.String(), "Content-Type", parts.FormDataContentType())
}

// download fetches a file that the visitor has uploaded.
func (v *visitor) download(address, want string) {
	v.t.Helper()
	if p := v.get(address).compareBody(); p.body != want {
		v.t.Errorf("%s: %s: got %d bytes that are not the %d of the upload", v.name, p.step, len(p.body), len(want))
	}
}

// getStatic fetches a file as a whole, in part and from the browser's cache.
func (v *visitor) getStatic(address string) {
	v.t.Helper()
	modified := v.get(address).compareBody().header.Get("Last-Modified")
	v.send(http.StatusPartialContent, http.MethodGet, address, "",
		"Range", "bytes=10-99", "Accept-Encoding", "identity").compareBody()
	v.send(http.StatusNotModified, http.MethodGet, address, "", "If-Modified-Since", modified)
}

// getClientView records a page on which the application prints what it knows about the client.
func (v *visitor) getClientView(address string) {
	v.t.Helper()
	p := v.get(address + "?q=a+b%2Fc|{d}")
	for line := range strings.Lines(p.body) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		p.record(name, value)
	}
	p.find(`(?m)^REMOTE_ADDR: (.+)`)
}

// compareBody is for a body that is the same in every run.
func (p page) compareBody() page {
	p.facts[fact{subject: "body"}] = fmt.Sprintf("%d bytes, SHA-256 %x", len(p.body), sha256.Sum256([]byte(p.body)))
	p.facts[fact{subject: "response Content-Length"}] = p.header.Get("Content-Length")
	return p
}

// find returns the first group of a regular expression in the body.
func (p page) find(pattern string) string {
	p.visitor.t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(p.body)
	if match == nil {
		p.visitor.t.Errorf("%s: %s: no %s in %.300s", p.visitor.name, p.step, pattern, p.body)
		return ""
	}
	return match[1]
}

// varying has the parts of values that differ between any two runs. Each match of the first group is masked.
var varying = map[string]*regexp.Regexp{
	"response Content-Length": regexp.MustCompile(`^([1-9]\d*)$`), // pages contain tokens; see compareBody
	"response Etag":           regexp.MustCompile(`"([\da-f-]*[\da-f])(?:-gzip)?"`),
	"response Keep-Alive":     regexp.MustCompile(`max=(\d+)`),
	"response Set-Cookie":     regexp.MustCompile(`(?:(?:^|, )\w+|Max-Age)=([^;]+)`),
	"response X-Request-Id":   regexp.MustCompile(`(.+)`),
	"response X-Runtime":      regexp.MustCompile(`(.+)`),
	"response X-Wp-Nonce":     regexp.MustCompile(`(.+)`),
	"HTTP_COOKIE":             regexp.MustCompile(`=([^;]+)`),
	"HTTP_X_REQUEST_ID":       regexp.MustCompile(`(.+)`),
}

var (
	httpDate    = regexp.MustCompile(`\w{3}, \d\d[ -]\w{3}[ -]\d{4} [\d:]{8} GMT`)
	ipv4Address = regexp.MustCompile(`\b\d+\.\d+\.\d+\.\d+\b`)
)

// record adds a fact, with words in place of its dates, addresses and random parts.
func (p page) record(subject, value string) {
	value = httpDate.ReplaceAllString(value, "DATE")
	value = strings.ReplaceAll(value, p.host, "HOST")
	value = strings.ReplaceAll(value, p.visitor.ip, "CLIENT")
	value = ipv4Address.ReplaceAllString(value, "INTERNAL")

	if pattern := varying[subject]; pattern != nil {
		for _, match := range slices.Backward(pattern.FindAllStringSubmatchIndex(value, -1)) {
			value = value[:match[2]] + "VALUE" + value[match[3]:]
		}
	}
	p.facts[fact{subject: subject}] = value
}
