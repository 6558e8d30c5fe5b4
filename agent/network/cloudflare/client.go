package cloudflare

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"orch/fsm"
)

// Limits on the use of the API.
const (
	requestTimeout  = 10 * time.Second
	maxResponseSize = 16 << 20
	maxPages        = 100
	zonesPerPage    = 50
	recordsPerPage  = 1000
	maxBatch        = 200 // changes in one request, on the free plan
	// rateLimitPause is how long Cloudflare blocks a user who has exceeded the rate limit.
	rateLimitPause = 5 * time.Minute
)

// record is a DNS record as the API encodes it.
type record struct {
	ID      string `json:"id,omitempty"`
	Type    string `json:"type,omitempty"`
	Name    string `json:"name,omitempty"`
	Content string `json:"content,omitempty"`
	TTL     int    `json:"ttl,omitempty"`
	Proxied bool   `json:"proxied,omitempty"`
	attributes
}

// attributes are the settings of a record that failover only preserves.
type attributes struct {
	Comment  string         `json:"comment,omitempty"`
	Tags     []string       `json:"tags,omitempty"`
	Settings map[string]any `json:"settings,omitempty"`
}

// apiError is a request that the API has rejected.
type apiError struct {
	status  int
	Code    int    `json:"code"`
	Message string `json:"message"`
}

func (e *apiError) Error() string {
	text := fmt.Sprintf("Cloudflare responded with status %d", e.status)
	if e.Code != 0 {
		text += fmt.Sprintf(": %.200s (code %d)", e.Message, e.Code)
	}
	if e.status == http.StatusUnauthorized || e.status == http.StatusForbidden {
		text += "; expected an API token with the permission Zone > DNS > Edit"
	}
	return text
}

// client calls the API with one token. It does not retry, because its callers do.
type client struct {
	url, token  string
	transport   http.RoundTripper // follows no redirects, so the token goes nowhere else
	pausedUntil atomic.Int64      // ms since the Unix epoch
}

// call decodes the response's result into result, and returns the number of pages that a list has.
func (c *client) call(ctx context.Context, method, path string, body, result any) (pages int, err error) {
	if until := time.UnixMilli(c.pausedUntil.Load()); time.Now().Before(until) {
		return 0, fmt.Errorf("the rate limit of Cloudflare's API is exceeded until %s UTC", until.UTC().Format(time.TimeOnly))
	}

	var data []byte
	if body != nil {
		if data, err = json.Marshal(body); err != nil {
			return 0, err
		}
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	req, err := http.NewRequestWithContext(ctx, method, c.url+path, bytes.NewReader(data))
	if err != nil {
		return 0, err
	}

	req.Header.Set("Authorization", "Bearer "+c.token)
	req.Header.Set("Content-Type", "application/json")

	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return 0, fmt.Errorf("cannot reach %s: %w", req.URL.Host, err)
	}
	defer resp.Body.Close()

	if resp.StatusCode == http.StatusTooManyRequests {
		pause := rateLimitPause
		if seconds, err := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 12); err == nil { // up to 68 minutes
			pause = time.Duration(seconds) * time.Second
		}
		c.pausedUntil.Store(time.Now().Add(pause).UnixMilli())
	}

	return c.decodeResponse(resp.StatusCode, resp.Body, result)
}

func (c *client) decodeResponse(status int, body io.Reader, result any) (pages int, err error) {
	var envelope struct {
		Success bool            `json:"success"`
		Errors  []apiError      `json:"errors"`
		Result  json.RawMessage `json:"result"`
		Info    struct {
			Pages int `json:"total_pages"`
		} `json:"result_info"`
	}
	envelope.Success = true // the documented response to DELETE has only a result

	err = json.NewDecoder(io.LimitReader(body, maxResponseSize)).Decode(&envelope)
	switch {
	case status == http.StatusOK && err != nil:
		return 0, fmt.Errorf("read Cloudflare's response: %w", err)
	case status != http.StatusOK || !envelope.Success:
		e := append(envelope.Errors, apiError{})[0]
		e.status, e.Message = status, strings.ReplaceAll(e.Message, c.token, "[token]")
		return 0, &e
	case result != nil:
		err = json.Unmarshal(envelope.Result, result)
	}

	return envelope.Info.Pages, err
}

// listAll returns all pages of a list, or an error. The path ends in ? or &.
func listAll[T any](ctx context.Context, c *client, path string, perPage int) (all []T, err error) {
	for page := 1; page <= maxPages; page++ {
		var items []T
		pages, err := c.call(ctx, http.MethodGet, fmt.Sprintf("%sper_page=%d&page=%d", path, perPage, page), nil, &items)
		if err != nil {
			return nil, err
		}
		all = append(all, items...)
		if page >= pages {
			return all, nil
		}
	}
	return nil, fmt.Errorf("the list has more than %d pages", maxPages)
}

func recordsPath(z fsm.DNSZone) string { return "/zones/" + z.ID + "/dns_records" }

// batch applies an operation, "posts" or "deletes", to records.
func (c *client) batch(ctx context.Context, z fsm.DNSZone, operation string, records ...record) error {
	for chunk := range slices.Chunk(records, maxBatch) {
		if _, err := c.call(ctx, http.MethodPost, recordsPath(z)+"/batch", map[string][]record{operation: chunk}, nil); err != nil {
			return err
		}
	}
	return nil
}
