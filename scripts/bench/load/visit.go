package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

// The shares of visits that do more than read. They are a guess based on most users only browsing.
const (
	votePercent = 20
	postPercent = 5
	pageSize    = 20 // acts per feed request
)

// errBudgetSpent means that the run has reached its request limit.
var errBudgetSpent = errors.New("request limit reached")

// visitor sends requests and records the results.
type visitor struct {
	c         Config
	http      *http.Client
	stats     *requestStats
	remaining atomic.Int64 // requests left in the budget
	turn      atomic.Uint64
	actIDs    atomic.Int64
}

func newVisitor(c Config, now time.Time) *visitor {
	v := &visitor{c: c, stats: &requestStats{}, http: &http.Client{
		Timeout: 30 * time.Second,
		Transport: &http.Transport{MaxIdleConns: maxConcurrency, MaxIdleConnsPerHost: maxConcurrency, IdleConnTimeout: 30 * time.Second,
			DisableCompression: true},
	}}
	v.remaining.Store(c.Requests)
	v.actIDs.Store(now.UnixMilli() * 1000) // above the IDs that the web page uses
	return v
}

// do sends one request and returns the response body. A status of 400 or more, or no response,
// counts as a failure. The error is non-nil only if the run should stop.
func (v *visitor) do(ctx context.Context, method, path string, body any) (status int, response []byte, err error) {
	if v.remaining.Add(-1) < 0 {
		return 0, nil, errBudgetSpent
	}
	var in io.Reader
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return 0, nil, err
		}
		in = bytes.NewReader(b)
	}
	base := strings.TrimSuffix(v.c.Addrs[v.turn.Add(1)%uint64(len(v.c.Addrs))], "/")
	req, err := http.NewRequestWithContext(ctx, method, base+path, in)
	if err != nil {
		return 0, nil, err
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	start := time.Now()
	resp, err := v.http.Do(req)
	if err != nil {
		if ctx.Err() != nil {
			return 0, nil, ctx.Err() // the run is over; the service did not fail
		}
		v.stats.add(method, 0, err.Error(), time.Since(start))
		return 0, nil, nil
	}
	defer resp.Body.Close()
	response, err = io.ReadAll(io.LimitReader(resp.Body, 64<<20))
	if err != nil {
		if ctx.Err() != nil {
			return 0, nil, ctx.Err()
		}
		v.stats.add(method, 0, "truncated response: "+err.Error(), time.Since(start))
		return 0, nil, nil
	}
	v.stats.add(method, resp.StatusCode, string(response), time.Since(start))
	return resp.StatusCode, response, nil
}

// mustSucceed is like do, but returns an error unless the request succeeds.
func (v *visitor) mustSucceed(ctx context.Context, method, path string, body any) error {
	status, response, err := v.do(ctx, method, path, body)
	if err != nil {
		return err
	}
	if status == 0 {
		return fmt.Errorf("%s %s: no response; is the service running at this address?", method, path)
	}
	if status >= 300 {
		return fmt.Errorf("%s %s: %d %.200s", method, path, status, response)
	}
	return nil
}

// visit simulates one user, who lists the categories, reads the feed of a favorite, and sometimes
// votes for an act or posts one.
func (v *visitor) visit(ctx context.Context, data *dataset, r *rand.Rand, favorite uint64) error {
	category := data.categories[favorite]
	feed := "/api/v1/categories/" + url.PathEscape(category) + "/acts"
	if _, _, err := v.do(ctx, http.MethodGet, "/api/v1/categories", nil); err != nil {
		return err
	}
	roll := r.IntN(100)
	if roll < postPercent {
		return v.post(ctx, data, r, category)
	}
	status, response, err := v.do(ctx, http.MethodGet, feed+"/size", nil)
	if err != nil || status != http.StatusOK {
		return err
	}
	var size []int64
	if json.Unmarshal(response, &size) != nil || len(size) != 1 || size[0] == 0 {
		return nil
	}
	status, response, err = v.do(ctx, http.MethodGet, fmt.Sprintf("%s?start=1&end=%d", feed, min(size[0], pageSize)), nil)
	if err != nil || status != http.StatusOK {
		return err
	}
	var acts []struct {
		ID int64 `json:"actId"`
	}
	if err := json.Unmarshal(response, &acts); err != nil {
		v.stats.add(http.MethodGet, 0, "feed: "+err.Error(), 0)
		return nil
	}
	if len(acts) > 0 && roll < postPercent+votePercent {
		_, _, err = v.do(ctx, http.MethodPost, "/api/v1/acts/upvote", []int64{acts[r.IntN(len(acts))].ID})
	}
	return err
}

func (v *visitor) post(ctx context.Context, data *dataset, r *rand.Rand, category string) error {
	_, _, err := v.do(ctx, http.MethodPost, "/api/v1/acts", map[string]any{
		"actId": v.actIDs.Add(1), "username": data.users[r.IntN(len(data.users))], "timestamp": time.Now().Format("02-01-2006:05-04-15"),
		"caption": fmt.Sprintf("good deed %d", r.IntN(1000)), "categoryName": category, "imgB64": data.photo,
	})
	return err
}
