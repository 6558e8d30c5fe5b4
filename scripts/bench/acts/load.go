package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"image"
	"image/color"
	"image/jpeg"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// seedData creates a user and the categories with their acts.
func (s *actsServer) seedData(ctx context.Context, o options, p *postgresServer) error {
	for path, bodies := range map[string][]string{
		"/api/v1/users":      {`{"username":"ann","password":"0123456789abcdef0123456789abcdef01234567"}`},
		"/api/v1/categories": {`["page"]`, `["posts"]`, `["flood"]`},
	} {
		for _, body := range bodies {
			if err := s.post(ctx, http.DefaultClient, path, int64(len(body)), strings.NewReader(body)); err != nil {
				return err
			}
		}
	}
	if err := s.postAct(ctx, http.DefaultClient, 1, "posts", jpegBase64(1600, 1200)); err != nil {
		return err
	}
	for i := range int64(20) {
		if err := s.postAct(ctx, http.DefaultClient, 100+i, "page", randomBase64(2<<10)); err != nil {
			return err
		}
	}
	return s.insertLargeCategory(ctx, o.largeCategorySize, p)
}

func randomBase64(n int) string {
	b := make([]byte, n)
	rand.Read(b) // never fails (crypto/rand)
	return base64.StdEncoding.EncodeToString(b)
}

func jpegBase64(w, h int) string {
	m := image.NewRGBA(image.Rect(0, 0, w, h))
	for y := range h {
		for x := range w {
			m.Set(x, y, color.RGBA{uint8(x), uint8(y), uint8(x * y), 255})
		}
	}
	var b bytes.Buffer
	if err := jpeg.Encode(&b, m, nil); err != nil {
		return ""
	}
	return base64.StdEncoding.EncodeToString(b.Bytes())
}

// postAct posts one act. The photo is streamed rather than copied, so callers can share it.
func (s *actsServer) postAct(ctx context.Context, c *http.Client, id int64, category, photo string) error {
	prefix := fmt.Sprintf(`{"actId":%d,"username":"ann","timestamp":"01-01-2020:00-00-00","caption":"a good deed","categoryName":%q,"imgB64":"`, id, category)
	return s.post(ctx, c, "/api/v1/acts", int64(len(prefix)+len(photo)+2),
		io.MultiReader(strings.NewReader(prefix), strings.NewReader(photo), strings.NewReader(`"}`)))
}

func (s *actsServer) post(ctx context.Context, c *http.Client, path string, n int64, body io.Reader) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url+path, body)
	if err != nil {
		return err
	}
	req.ContentLength = n
	req.Header.Set("Content-Type", "application/json")
	resp, err := c.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	response, err := io.ReadAll(io.LimitReader(resp.Body, 4<<10))
	if err == nil && resp.StatusCode != http.StatusCreated {
		err = fmt.Errorf("POST %s: %s %s", path, resp.Status, response)
	}
	return err
}

// runParallel calls f on n goroutines, passing each its index, and joins the errors.
func runParallel(n int, f func(worker int) error) error {
	errs := make([]error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = f(i) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// measureUploads posts 300 KiB photos for the given duration, with act IDs starting after from.
func (s *actsServer) measureUploads(ctx context.Context, duration time.Duration, from int64) (done int64, took time.Duration, err error) {
	const workers = 16
	c := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: workers}}
	defer c.CloseIdleConnections()
	photo, begin := randomBase64(300<<10), time.Now()
	var id atomic.Int64
	err = runParallel(workers, func(int) error {
		for time.Since(begin) < duration {
			if err := s.postAct(ctx, c, from+id.Add(1), "posts", photo); err != nil {
				return err
			}
		}
		return nil
	})
	return id.Load(), time.Since(begin), err
}

// floodUploads posts n photos of 10 MiB concurrently.
func (s *actsServer) floodUploads(ctx context.Context, n int) (stored int64, took time.Duration, err error) {
	c := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	photo, begin := randomBase64(10<<20), time.Now()
	var ok atomic.Int64
	err = runParallel(n, func(i int) error {
		if err := s.postAct(ctx, c, int64(1_000_000+i), "flood", photo); err != nil {
			return err
		}
		ok.Add(1)
		return nil
	})
	return ok.Load(), time.Since(begin), err
}

var (
	rateRE      = regexp.MustCompile(`Requests/sec:\s+([0-9.]+)`)
	p99RE       = regexp.MustCompile(`99%\s+(\S+)`)
	wrkErrorsRE = regexp.MustCompile(`Non-2xx or 3xx responses: \d+|Socket errors: .*`)
)

// runWrk benchmarks one URL with 32 connections.
func runWrk(ctx context.Context, url string, duration time.Duration) (rate float64, p99 string, err error) {
	out, err := exec.CommandContext(ctx, "wrk", "-t1", "-c32", "--latency", fmt.Sprintf("-d%ds", int(duration.Seconds())), url).CombinedOutput()
	if err != nil {
		return 0, "", fmt.Errorf("wrk: %w (apt-get install wrk)\n%s", err, out)
	}
	if bad := wrkErrorsRE.Find(out); bad != nil {
		return 0, "", fmt.Errorf("wrk reported errors for %s: %s", url, bad)
	}
	m, t := rateRE.FindSubmatch(out), p99RE.FindSubmatch(out)
	if m == nil || t == nil {
		return 0, "", fmt.Errorf("unexpected wrk output: %s", out)
	}
	rate, err = strconv.ParseFloat(string(m[1]), 64)
	return rate, string(t[1]), err
}
