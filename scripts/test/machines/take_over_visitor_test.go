package machines_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"
)

// visitor uses an application from the Docker host, which is none of the machines.
type visitor struct {
	client *http.Client
	host   string
	nonce  string // of its WordPress session

	mu      sync.Mutex
	writes  []storedWrite
	refused int
}

// storedWrite is acknowledged. Its paths return its text from the database, and from an uploaded file.
type storedWrite struct {
	text  string
	paths []string
	at    time.Time
}

// writeFunc stores a text, and returns the paths that show it.
type writeFunc func(ctx context.Context, number int, text string) (paths []string, err error)

// newVisitor connects to the first of the addresses that accepts, so a change of DNS takes no time.
func newVisitor(addrs ...string) *visitor {
	dial := func(ctx context.Context, network, _ string) (c net.Conn, err error) {
		for _, addr := range addrs {
			if c, err = (&net.Dialer{Timeout: time.Second}).DialContext(ctx, network, addr); err == nil {
				break
			}
		}
		return c, err
	}
	cookies, _ := cookiejar.New(nil) // it cannot fail
	transport := &http.Transport{DialContext: dial, DisableKeepAlives: true}
	client := &http.Client{Transport: transport, Jar: cookies, Timeout: 2 * time.Minute}
	return &visitor{client: client, host: "app.example.com"}
}

// request sends a GET, or a POST if there is a body. headers are pairs of name and value.
func (v *visitor) request(ctx context.Context, path, body string, headers ...string) (string, error) {
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(ctx, method, "http://"+v.host+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	for pair := range slices.Chunk(headers, 2) {
		request.Header.Set(pair[0], pair[1])
	}
	response, err := v.client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if response.StatusCode >= http.StatusMultipleChoices {
		return "", fmt.Errorf("%s %s: %s: %.300s", method, path, response.Status, content)
	}
	return string(content), err
}

func (v *visitor) placeOrder(ctx context.Context, number int, text string) ([]string, error) {
	order := fmt.Sprint("/orders/", number)
	_, err := v.request(ctx, order, text)
	return []string{order, fmt.Sprint("/receipts/", number)}, err
}

// installWordPress also logs in.
func (v *visitor) installWordPress(ctx context.Context) (err error) {
	const password = "not-a-secret"
	form := url.Values{"weblog_title": {"blog"}, "user_name": {"admin"}, "admin_email": {"admin@example.com"},
		"admin_password": {password}, "admin_password2": {password}}
	if _, err := v.request(ctx, "/wp-admin/install.php?step=2", form.Encode()); err != nil {
		return err
	}
	if _, err := v.request(ctx, "/wp-login.php", "log=admin&redirect_to=/&pwd="+password); err != nil {
		return err
	}
	v.nonce, err = v.request(ctx, "/wp-admin/admin-ajax.php?action=rest-nonce", "")
	return err
}

func (v *visitor) uploadToWordPress(ctx context.Context, _ int, text string) ([]string, error) {
	const route = "/?rest_route=/wp/v2/media"
	response, err := v.request(ctx, route, text, "X-WP-Nonce", v.nonce,
		"Content-Type", "text/plain", "Content-Disposition", "attachment; filename="+text+".txt")
	if err != nil {
		return nil, err
	}
	var media struct {
		ID  int
		URL string `json:"source_url"`
	}
	if err := json.Unmarshal([]byte(response), &media); err != nil {
		return nil, err
	}
	file, err := url.Parse(media.URL)
	if err != nil {
		return nil, err
	}
	return []string{fmt.Sprint(route, "/", media.ID), file.Path}, nil
}

// keepWriting makes numbered writes until ctx is done.
func (v *visitor) keepWriting(ctx context.Context, write writeFunc) {
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for number := 1; ctx.Err() == nil; number++ {
		text := fmt.Sprintf("write-%06d", number)
		paths, err := write(ctx, number, text)
		v.mu.Lock()
		if err == nil {
			v.writes = append(v.writes, storedWrite{text, paths, time.Now()})
		} else {
			v.refused++
		}
		v.mu.Unlock()
		<-tick.C
	}
}

func (v *visitor) acknowledged() []storedWrite {
	v.mu.Lock()
	defer v.mu.Unlock()
	return slices.Clone(v.writes)
}

func (v *visitor) failures() int {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.refused
}

// longestGap returns the longest time between two acknowledgements that has ended after since.
func (v *visitor) longestGap(since time.Time) (longest time.Duration) {
	writes := v.acknowledged()
	for i := 1; i < len(writes); i++ {
		if writes[i].at.After(since) {
			longest = max(longest, writes[i].at.Sub(writes[i-1].at))
		}
	}
	return longest
}

// readBack returns an error for each write that the application does not have.
func (v *visitor) readBack(ctx context.Context, writes []storedWrite) error {
	var missing []error
	for _, w := range writes {
		for _, path := range w.paths {
			if got, err := v.request(ctx, path, ""); !strings.Contains(got, w.text) {
				missing = append(missing, fmt.Errorf("%s = %.60q, %v, want %s", path, got, err, w.text))
			}
		}
	}
	return errors.Join(missing...)
}
