package e2e

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"orch/scripts/testkit/testcluster"
)

const webhookToken = "/token-of-the-webhook"

// webhook is a notification target that verifies signatures.
type webhook struct {
	t   *testing.T
	url string

	mu       sync.Mutex
	secret   string
	messages map[string]string // type and key, by ID
}

func addWebhook(t *testing.T, ctx context.Context, n *testcluster.Node) *webhook {
	w := &webhook{t: t, messages: map[string]string{}}
	server := httptest.NewServer(w)
	t.Cleanup(server.Close)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.url = server.URL + webhookToken
	file := filepath.Join(t.TempDir(), "url")
	if err := os.WriteFile(file, []byte(w.url+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := n.Ctl(ctx, "notify", "add", "--url-file", file)
	if err != nil {
		t.Fatal(err)
	}
	_, w.secret, _ = strings.Cut(strings.TrimSpace(out), "whsec_")
	return w
}

func (w *webhook) ServeHTTP(response http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil || r.URL.Path != webhookToken {
		http.Error(response, r.URL.Path, http.StatusNotFound)
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.t.Logf("%s", body)
	key, _ := base64.StdEncoding.DecodeString(w.secret)
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%s.%s.%s", r.Header.Get("webhook-id"), r.Header.Get("webhook-timestamp"), body)
	var m struct {
		Type string
		Data struct{ Key string }
	}
	if json.Unmarshal(body, &m) != nil || r.Header.Get("webhook-signature") != "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)) {
		w.t.Errorf("invalid body or signature: %s, %v", body, r.Header)
	}
	w.messages[r.Header.Get("webhook-id")] = m.Type + " " + m.Data.Key
}

func (w *webhook) count(message string) (count int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.messages {
		if m == message {
			count++
		}
	}
	return count
}

// waitForOne waits until each message has arrived under exactly one ID.
func (w *webhook) waitForOne(ctx context.Context, messages ...string) {
	w.t.Helper()
	if err := testcluster.Poll(stepContext(w.t, ctx, 4*time.Minute), 200*time.Millisecond, func() error {
		for _, m := range messages {
			if got := w.count(m); got != 1 {
				return fmt.Errorf("%q arrived %d times, want once", m, got)
			}
		}
		return nil
	}); err != nil {
		w.t.Fatal(err)
	}
}

// Two clusters lose their leaders during the same minute. Only the larger one can elect another.
func TestNotificationsSurviveTheLeader(t *testing.T) {
	runParallelIdle(t)
	useRaceDetector(t)
	large, ctx := startCluster(t, 3, "")
	small, _ := startCluster(t, 2, "")
	waitForRoles(t, ctx, large.Nodes[0], map[string]string{"n1": "leader", "n2": "voter", "n3": "voter"})
	waitForRoles(t, ctx, small.Nodes[0], map[string]string{"n1": "leader", "n2": "voter"})
	leader, err := large.Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	survivor, alone := large.Nodes[1], small.Nodes[1]
	if survivor == leader {
		survivor = large.Nodes[2]
	}
	ctl := func(n *testcluster.Node, succeeds bool, want string, args ...string) {
		t.Helper()
		if out, err := n.Ctl(ctx, args...); (err == nil) != succeeds || !strings.Contains(out, want) || strings.Contains(out, webhookToken) {
			t.Fatalf("orchctl %v = %q, %v, want %q, no URL, and success %t", args, out, err, want, succeeds)
		}
	}
	hook, smallHook := addWebhook(t, ctx, survivor), addWebhook(t, ctx, alone)
	ctl(survivor, false, "json has this URL", "notify", "add", hook.url)
	ctl(survivor, true, "added target slack", "notify", "add", "--format", "slack", hook.url+"/wrong")
	ctl(survivor, false, "404 Not Found", "notify", "test")
	leader.Kill()
	small.Nodes[0].Kill()

	if _, err := large.Leader(stepContext(t, ctx, time.Minute)); err != nil {
		t.Fatal(err)
	}
	spec := "name: shop\nimage: " + testdataImage(t, "migrate") + "\nrollout: {steady: 1s, healthy_within: 5m}\njobs:\n" +
		"  mail: {schedule: '30 2 29 2 *', command: [/missing]}\n"
	large.on(survivor).applyFile("shop", spec)
	large.on(survivor).applyFile("bad", "name: bad\nimage: IMAGE\nprivate: true\ncommand: [--no-such-flag]\nrollout: {steady: 1s, healthy_within: 15s}\n")
	ctl(survivor, true, "requested", "job", "run", "shop/mail", "--wait", "0")
	hook.waitForOne(ctx, "test test", "failure update:bad", "problem job:shop/mail", "problem node:"+leader.ID)
	smallHook.waitForOne(ctx, "problem no-leader")

	if err := leader.Start(ctx); err != nil {
		t.Fatal(err)
	}
	ctl(alone, true, "", "recover", "--yes")
	smallHook.waitForOne(ctx, "problem no-leader", "resolved no-leader")
	hook.waitForOne(ctx, "problem containers:bad", "problem node:"+leader.ID, "resolved node:"+leader.ID, "problem notification:slack")
	if hook.count("resolved job:shop/mail") > 0 {
		t.Error("a job that has not succeeded was reported as resolved")
	}
	ctl(survivor, true, "404 Not Found", "notify", "ls")
	ctl(survivor, true, "cannot deliver to target slack", "status")
	ctl(survivor, true, "removed", "notify", "rm", "slack")
	ctl(survivor, true, "delivered from "+survivor.ID, "notify", "test")
	ctl(survivor, true, "notify-target-removed", "events")
	for _, n := range large.Nodes {
		for _, file := range []string{n.LogFile(), filepath.Join(n.Dir, "data", "raft.db")} {
			if data, err := os.ReadFile(file); err != nil || strings.Contains(string(data), webhookToken) || strings.Contains(string(data), hook.secret) {
				t.Errorf("%s contains a secret, or cannot be read: %v", file, err)
			}
		}
	}
}
