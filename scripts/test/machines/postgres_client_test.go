package machines_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"image"
	"image/png"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"orch/scripts/test/machines"
	"orch/scripts/testkit/testcluster"
)

const (
	rowInterval   = 200 * time.Millisecond
	photoInterval = 2 * time.Second
	// authorCount users take turns to upload, because acts limits the uploads of each.
	authorCount = 20
	// clientTimeout is far above the bounds, so that a connection that orch fails to close shows as a gap.
	clientTimeout = 90 * time.Second
	// waitingPage is in the page that browsers get while no container is ready.
	waitingPage = `http-equiv="refresh"`
)

// ack is a write that was acknowledged.
type ack struct {
	number  int64
	machine string // through which it was sent
	at      time.Time
}

// ackLog records acknowledged writes in the order of their time.
type ackLog struct {
	mu   sync.Mutex
	acks []ack
}

func (l *ackLog) add(number int64, machine string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.acks = append(l.acks, ack{number, machine, time.Now()})
}

func (l *ackLog) since(start time.Time) []ack {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.acks), func(a ack) bool { return a.at.Before(start) })
}

// longestGap returns the longest time without an acknowledgement after start.
func (l *ackLog) longestGap(start time.Time) (longest time.Duration) {
	for _, a := range l.since(start) {
		longest, start = max(longest, a.at.Sub(start)), a.at
	}
	return longest
}

// databaseClient writes numbered rows, uploads photos to acts and loads its page, through every
// machine. It never repeats a write, because a retry would hide that the first one was lost.
type databaseClient struct {
	url          *url.URL
	http         *http.Client
	category     string
	authors      []actsAuthor
	uploads      atomic.Int64
	lastNumber   atomic.Int64
	rows, photos ackLog
	waitingPages atomic.Int64
}

// actsAuthor is a user of acts, with the cookie of a session.
type actsAuthor struct{ name, session string }

// connect reaches the primary through the port that a machine publishes.
func (c *databaseClient) connect(ctx context.Context, ip string) (*pgx.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	address := *c.url
	address.Host = ip + ":5432"
	return pgx.Connect(ctx, address.String())
}

func (c *databaseClient) request(
	ctx context.Context, ip, session, method, path string, body any,
) (*http.Response, []byte, error) {
	var text []byte
	if body != nil {
		var err error
		if text, err = json.Marshal(body); err != nil {
			return nil, nil, err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+ip+path, bytes.NewReader(text))
	if err != nil {
		return nil, nil, err
	}
	req.Host = machines.Domain
	req.Header = http.Header{"Content-Type": {"application/json"}, "Accept": {"text/html,*/*"}, "Cookie": {session}}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	text, err = io.ReadAll(resp.Body)
	return resp, text, err
}

func (c *databaseClient) create(ctx context.Context, ip, session, path string, body any) (*http.Response, error) {
	resp, text, err := c.request(ctx, ip, session, http.MethodPost, path, body)
	if err == nil && resp.StatusCode != http.StatusCreated {
		err = fmt.Errorf("POST %s: %s: %s", path, resp.Status, text)
	}
	return resp, err
}

func (c *databaseClient) createTable(ctx context.Context, ip string) error {
	conn, err := c.connect(ctx, ip)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	_, err = conn.Exec(ctx, "CREATE TABLE IF NOT EXISTS numbered (number bigint PRIMARY KEY)")
	return err
}

// prepare creates the table, the users and the category. Their names are new in each run.
func (c *databaseClient) prepare(ctx context.Context, ip string) error {
	if err := c.createTable(ctx, ip); err != nil {
		return err
	}
	c.lastNumber.Store(time.Now().UnixMilli())
	c.category = fmt.Sprint("writer", c.lastNumber.Load())

	c.authors = nil
	for i := range authorCount {
		name := fmt.Sprint(c.category, "-", i)
		login := map[string]string{"username": name, "password": strings.Repeat("ab", 20)}
		if _, err := c.create(ctx, ip, "", "/api/v1/users", login); err != nil {
			return err
		}
		resp, err := c.create(ctx, ip, "", "/api/v1/sessions", login)
		if err != nil {
			return err
		}
		session, _, _ := strings.Cut(resp.Header.Get("Set-Cookie"), ";")
		c.authors = append(c.authors, actsAuthor{name, session})
	}

	_, err := c.create(ctx, ip, c.authors[0].session, "/api/v1/categories", []string{c.category})
	return err
}

// run sends requests through the machines until ctx is canceled.
func (c *databaseClient) run(ctx context.Context, all []*machines.Machine) {
	var wg sync.WaitGroup
	for _, m := range all {
		wg.Go(func() { c.writeRows(ctx, m.IP) })
		wg.Go(func() { repeat(ctx, photoInterval, func(ctx context.Context) { c.uploadPhoto(ctx, m.IP) }) })
		wg.Go(func() { repeat(ctx, photoInterval, func(ctx context.Context) { c.loadPage(ctx, m.IP) }) })
	}
	wg.Wait()
}

func repeat(ctx context.Context, interval time.Duration, f func(context.Context)) {
	_ = testcluster.PollEvery(ctx, interval, func() error { // ends only with ctx
		ctx, cancel := context.WithTimeout(ctx, clientTimeout)
		defer cancel()
		f(ctx)
		return io.ErrNoProgress
	})
}

func (c *databaseClient) writeRows(ctx context.Context, ip string) {
	var conn *pgx.Conn
	repeat(ctx, rowInterval, func(ctx context.Context) {
		var err error
		if conn == nil {
			if conn, err = c.connect(ctx, ip); err != nil {
				return
			}
		}
		number := c.lastNumber.Add(1)
		if _, err := conn.Exec(ctx, "INSERT INTO numbered VALUES ($1)", number); err != nil {
			conn.Close(ctx)
			conn = nil
			return
		}
		c.rows.add(number, ip)
	})
	if conn != nil {
		conn.Close(ctx)
	}
}

// numberedPhoto returns a PNG file whose pixels spell out the number.
func numberedPhoto(number int64) []byte {
	picture := image.NewGray(image.Rect(0, 0, 16, 16))
	copy(picture.Pix, fmt.Sprint(number))
	var file bytes.Buffer
	_ = png.Encode(&file, picture) // a buffer does not fail
	return file.Bytes()
}

func (c *databaseClient) uploadPhoto(ctx context.Context, ip string) {
	number := c.lastNumber.Add(1)
	author := c.authors[c.uploads.Add(1)%authorCount]
	_, err := c.create(ctx, ip, author.session, "/api/v1/acts", map[string]any{
		"actId": number, "username": author.name, "categoryName": c.category, "caption": "a numbered photo",
		"timestamp": time.Now().UTC().Format("02-01-2006:05-04-15"), "imgB64": numberedPhoto(number),
	})
	if err == nil {
		c.photos.add(number, ip)
	}
}

func (c *databaseClient) loadPage(ctx context.Context, ip string) {
	resp, page, err := c.request(ctx, ip, "", http.MethodGet, "/", nil)
	if err == nil && resp.StatusCode == http.StatusServiceUnavailable && bytes.Contains(page, []byte(waitingPage)) {
		c.waitingPages.Add(1)
	}
}

// lostRows returns the numbers of all acknowledged rows that the primary does not have.
func (c *databaseClient) lostRows(ctx context.Context, ip string) (lost []int64, err error) {
	var numbers []int64
	for _, a := range c.rows.since(time.Time{}) {
		numbers = append(numbers, a.number)
	}
	conn, err := c.connect(ctx, ip)
	if err != nil {
		return nil, err
	}
	defer conn.Close(ctx)
	err = conn.QueryRow(ctx, "SELECT array(SELECT unnest($1::bigint[]) EXCEPT SELECT number FROM numbered)", numbers).Scan(&lost)
	return lost, err
}

// lostPhotos returns the numbers of the photos acknowledged since start that acts does not serve unchanged.
func (c *databaseClient) lostPhotos(ctx context.Context, ip string, start time.Time) (lost []int64, err error) {
	for _, a := range c.photos.since(start) {
		resp, photo, err := c.request(ctx, ip, "", http.MethodGet, fmt.Sprintf("/api/v1/acts/%d/image", a.number), nil)
		switch {
		case err != nil:
			return nil, err
		case resp.StatusCode >= http.StatusInternalServerError:
			return nil, fmt.Errorf("get photo %d: %s", a.number, resp.Status)
		case !bytes.Equal(photo, numberedPhoto(a.number)):
			lost = append(lost, a.number)
		}
	}
	return lost, nil
}
