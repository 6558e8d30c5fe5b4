package notify

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"orch/fsm"
)

// message is the content of one request.
type message struct {
	id      string // the same in every attempt
	cluster string
	notices []fsm.Notice
}

func (m message) title() string { return fmt.Sprintf("orch cluster %.8s", m.cluster) }

// textFormat describes a service that shows text to people.
type textFormat struct {
	limit  int // in bytes, which are never fewer than the characters that a service counts
	escape func(string) string
}

var (
	discordMarkup = regexp.MustCompile("[\\\\*_~`|<>\\[\\]@#:]")

	textFormats = map[fsm.NotifyFormat]textFormat{
		fsm.NotifySlack:   {4000, strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace},
		fsm.NotifyDiscord: {2000, func(s string) string { return discordMarkup.ReplaceAllString(s, `\$0`) }},
		fsm.NotifyNtfy:    {4000, func(s string) string { return s }}, // from 4,096 it becomes an attachment
	}
)

// discordSuppressEmbeds is the message flag that turns link previews off.
const discordSuppressEmbeds = 1 << 2

// text returns the message for people to read. No line starts with a user's text.
func (m message) text(format fsm.NotifyFormat) string {
	var lines []string
	if format != fsm.NotifyNtfy {
		lines = append(lines, m.title())
	}
	for _, n := range m.notices {
		lines = append(lines, fmt.Sprintf("%s (%s): %s", strings.ToUpper(n.Type), formatTime(n.At), n.Summary))
		if n.Advice != "" {
			lines = append(lines, "→ "+n.Advice)
		}
	}
	return textFormats[format].escape(strings.Join(lines, "\n"))
}

func formatTime(ms int64) string { return time.UnixMilli(ms).UTC().Format("Jan 2 15:04 MST") }

// nextMessage returns as many waiting notices as fit into one request. JSON has one in each, so
// that the ID identifies it.
func nextMessage(cluster string, t fsm.NotifyTarget, waiting []fsm.Notice) message {
	first := waiting[0] // its time is in the ID because 'orchctl recover' may take Seq back
	m := message{id: fmt.Sprintf("msg_%.8s_%d_%d", cluster, first.At, first.Seq), cluster: cluster, notices: waiting[:1]}
	format, isText := textFormats[t.Format]
	for isText && len(m.notices) < len(waiting) {
		longer := m
		longer.notices = waiting[:len(m.notices)+1]
		if len(longer.text(t.Format)) > format.limit {
			break
		}
		m = longer
	}
	return m
}

func (m message) body(format fsm.NotifyFormat) ([]byte, error) {
	type object = map[string]any
	switch format {
	case fsm.NotifyHeartbeat:
		return nil, nil
	case fsm.NotifyNtfy:
		return []byte(m.text(format)), nil
	case fsm.NotifySlack:
		return json.Marshal(object{"text": m.text(format), "mrkdwn": false, "parse": "none", "unfurl_links": false, "unfurl_media": false})
	case fsm.NotifyDiscord:
		return json.Marshal(object{"content": m.text(format), "allowed_mentions": object{"parse": []string{}}, "flags": discordSuppressEmbeds})
	}
	n := m.notices[0]
	return json.Marshal(object{"type": n.Type, "timestamp": time.UnixMilli(n.At).UTC(),
		"data": object{"cluster": m.cluster, "key": n.Key, "summary": n.Summary, "advice": n.Advice}})
}

// newRequest returns the request that delivers a message to an unsealed target.
func newRequest(ctx context.Context, t fsm.NotifyTarget, m message) (*http.Request, error) {
	body, err := m.body(t.Format)
	if err != nil {
		return nil, err
	}

	r, err := http.NewRequestWithContext(ctx, http.MethodPost, t.URL, bytes.NewReader(body))
	if err != nil {
		return nil, errors.New("the URL is invalid") // err quotes it
	}

	r.Header.Set("User-Agent", "orch")
	r.Header.Set("Content-Type", "application/json")

	switch t.Format {
	case fsm.NotifyHeartbeat:
		r.Method = http.MethodGet
		r.Header.Del("Content-Type")
	case fsm.NotifyDiscord:
		query := r.URL.Query()
		query.Set("wait", "true") // otherwise Discord responds before it has stored the message
		r.URL.RawQuery = query.Encode()
	case fsm.NotifyNtfy:
		r.Header.Set("Content-Type", "text/plain; charset=utf-8")
		r.Header.Set("X-Title", m.title())
		if slices.ContainsFunc(m.notices, func(n fsm.Notice) bool { return n.Type == typeProblem || n.Type == typeFailure }) {
			r.Header.Set("X-Priority", "high")
		}
	case fsm.NotifyJSON:
		err = sign(r.Header, t.SigningSecret, m.id, time.Now(), body)
	}

	return r, err
}

// sign sets the headers of the Standard Webhooks specification.
func sign(h http.Header, secret, id string, now time.Time, body []byte) error {
	key, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(secret, secretPrefix))
	if err != nil {
		return fmt.Errorf("decode the signing secret: %w", err)
	}
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%s.%d.%s", id, now.Unix(), body)
	h.Set("Webhook-Id", id)
	h.Set("Webhook-Timestamp", strconv.FormatInt(now.Unix(), 10))
	h.Set("Webhook-Signature", "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	return nil
}
