package notify

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"orch/fsm"
)

func TestSignatureMatchesTheStandardWebhooksTestVector(t *testing.T) {
	h := http.Header{}
	err := sign(h, "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "msg_p5jXN8AQM9LWM0D4loKWxJek", time.Unix(1614265330, 0), []byte(`{"test": 2432232314}`))
	if got, want := h.Get("webhook-signature"), "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="; err != nil || got != want {
		t.Errorf("signature = %q, %v, want %q", got, err, want)
	}
}

func sendText(t *testing.T, url string, format fsm.NotifyFormat, text string) error {
	m := message{cluster: "c1", notices: []fsm.Notice{newNotice(typeProblem, Problem{Summary: text}, 0)}}
	return New(Config{Unseal: unsealed}, nil).send(t.Context(), fsm.NotifyTarget{URL: url, Format: format}, m)
}

func TestTextStaysText(t *testing.T) {
	requests := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		var content any = string(body)
		_ = json.Unmarshal(body, &content) // ntfy's is not JSON
		user, password, _ := r.BasicAuth()
		requests <- fmt.Sprintln(r.Method, r.URL, user, password, r.Header, content)
	}))
	defer server.Close()
	for format, wants := range map[fsm.NotifyFormat][]string{
		fsm.NotifySlack:     {"&lt;!here&gt; @everyone *a* [b](c) &amp;", "mrkdwn:false", "parse:none"},
		fsm.NotifyDiscord:   {`\<!here\> \@everyone \*a\* \[b\](c) &`, "allowed_mentions:map[parse:[]]", "POST /x?thread_id=7&wait=true"},
		fsm.NotifyNtfy:      {"<!here> @everyone *a* [b](c) &", "text/plain", "X-Title:[orch cluster c1]", "X-Priority:[high]", "ann secret"},
		fsm.NotifyHeartbeat: {"GET /x?thread_id=7 "},
	} {
		url := "http://ann:secret@" + server.Listener.Addr().String() + "/x?thread_id=7"
		if err := sendText(t, url, format, "<!here> @everyone\n*a* [b](c) &"); err != nil {
			t.Fatal(err)
		}
		got := <-requests
		for _, want := range wants {
			if !strings.Contains(got, want) {
				t.Errorf("%s: request = %s, want %s", format, got, want)
			}
		}
	}
}

func TestErrorsDoNotQuoteTheURL(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/redirect":
			http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
		case "/missing":
			http.Error(w, r.URL.String(), http.StatusNotFound)
		case "/abort":
			panic(http.ErrAbortHandler)
		}
	})
	plain, untrusted := httptest.NewServer(handler), httptest.NewUnstartedServer(handler)
	defer plain.Close()
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0)
	untrusted.StartTLS()
	defer untrusted.Close()
	for url, want := range map[string]string{
		plain.URL + "/redirect": "it responded with 307 Temporary Redirect, and redirects are not followed",
		plain.URL + "/missing":  "it responded with 404 Not Found",
		plain.URL + "/abort":    "the connection ended without a valid HTTP response",
		plain.URL + "/%zz":      "the URL is invalid",
		untrusted.URL:           "its TLS certificate is untrusted, expired or for another name",
	} {
		if err := sendText(t, url, fsm.NotifySlack, ""); err == nil || err.Error() != want {
			t.Errorf("%s: %v, want %q", url, err, want)
		}
	}
}

func TestNewTarget(t *testing.T) {
	existing := fsm.Notifications{Targets: []fsm.NotifyTarget{{Name: "slack"}}}
	for _, c := range []struct{ name, url, format, want string }{
		{"", "https://hooks.slack.com/services/TOKEN", "", "slack-2 slack"},
		{"", "https://ptb.discord.com/api/webhooks/1/TOKEN", "", "discord discord"},
		{"phone", "https://ntfy.example/TOKEN", "", "phone ntfy"},
		{"", "https://hc-ping.com/TOKEN", "", "heartbeat heartbeat"},
		{"", "https://discord.com.example/TOKEN", "", "json json whsec_"},
		{"", "http://a.example/TOKEN", "ntfy", "ntfy ntfy"},
		{"", "https://ntfy.example/", "", "the URL has no ntfy topic"},
		{"", "a.example/TOKEN", "", "invalid URL"},
		{"", "https://a.example/TOKEN\nmore", "", "invalid URL"},
		{"", "https://a.example/" + strings.Repeat("TOKEN", 500), "", "the URL is 2518 bytes long"},
		{"A b", "https://a.example/TOKEN", "", `invalid name "A b"`},
		{"", "https://a.example/TOKEN", "mail", `invalid format "mail"`},
	} {
		target, err := NewTarget(existing, c.name, c.url, fsm.NotifyFormat(c.format))
		got := fmt.Sprintf("%s %s %.6s", target.Name, target.Format, target.SigningSecret)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, c.want) || strings.Contains(got, "TOKEN") {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func FuzzMessageFitsEveryFormat(f *testing.F) {
	for _, seed := range []string{"&", "*", "世", "\xff\n"} {
		f.Add(strings.Repeat(seed, 500))
	}
	f.Fuzz(func(t *testing.T, text string) {
		waiting := slices.Repeat([]fsm.Notice{newNotice(typeResolved, Problem{Summary: text, Advice: text}, 0)}, 10)
		for format, limit := range map[fsm.NotifyFormat]int{fsm.NotifySlack: 4000, fsm.NotifyDiscord: 2000, fsm.NotifyNtfy: 4095} {
			m := nextMessage("0123456789", fsm.NotifyTarget{Format: format}, waiting)
			if got := m.text(format); len(got) > limit || !utf8.ValidString(got) || strings.Count(got, "\n") > 2*len(m.notices) {
				t.Errorf("%s: %q is too long, invalid, or has extra lines", format, got)
			}
		}
	})
}

func TestTargetPortMustBeInRange(t *testing.T) {
	for port, valid := range map[string]bool{"": true, ":65535": true, ":0": false, ":65536": false} {
		if _, err := NewTarget(fsm.Notifications{}, "", "http://127.0.0.1"+port+"/hook", ""); (err == nil) != valid {
			t.Errorf("port %q: error = %v, want valid = %v", port, err, valid)
		}
	}
}

func TestDiscordRetryAfterMayBeInMilliseconds(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Retry-After", r.URL.Path[1:])
		w.WriteHeader(http.StatusTooManyRequests)
	}))
	defer server.Close()
	for _, c := range []struct {
		format fsm.NotifyFormat
		header string
		want   time.Duration
	}{{fsm.NotifyDiscord, "1800", time.Minute}, {fsm.NotifyDiscord, "45", 45 * time.Second}, {fsm.NotifySlack, "1800", 30 * time.Minute}} {
		if err := sendText(t, server.URL+"/"+c.header, c.format, ""); err != (statusError{http.StatusTooManyRequests, c.want}) {
			t.Errorf("%s with Retry-After %s: %#v, want a delay of %s", c.format, c.header, err, c.want)
		}
	}
}
