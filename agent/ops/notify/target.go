package notify

import (
	"cmp"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"

	"orch/fsm"
)

const (
	maxURL       = 2048
	secretPrefix = "whsec_" // as in Standard Webhooks
)

var (
	targetName  = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{0,31}$`)
	discordHost = regexp.MustCompile(`(^|\.)discord(app)?\.com$`)
)

// NewTarget validates a target and returns it unsealed. An empty format is detected from the URL,
// and an empty name is derived from the format. No error quotes the URL.
func NewTarget(existing fsm.Notifications, name, address string, format fsm.NotifyFormat) (t fsm.NotifyTarget, err error) {
	u, err := url.Parse(address)
	switch {
	case len(address) > maxURL:
		return t, fmt.Errorf("the URL is %d bytes long, and the limit is %d", len(address), maxURL)
	case err != nil || !isHTTPURL(u) || strings.Contains(address, " "):
		return t, errors.New("invalid URL: expected https://HOST/PATH or http://HOST/PATH, without spaces")
	case !validPort(u.Port()):
		return t, errors.New("invalid port in the URL: expected 1 to 65535")
	case name != "" && !targetName.MatchString(name):
		return t, fmt.Errorf("invalid name %q: expected up to 32 lowercase letters, digits and hyphens", name)
	}

	t = fsm.NotifyTarget{Name: name, URL: address, Format: cmp.Or(format, detectFormat(u))}
	switch t.Format {
	case fsm.NotifyJSON:
		key := make([]byte, 32)
		rand.Read(key)
		t.SigningSecret = secretPrefix + base64.StdEncoding.EncodeToString(key)
	case fsm.NotifyNtfy:
		if strings.Trim(u.Path, "/") == "" {
			return t, errors.New("the URL has no ntfy topic: expected https://HOST/TOPIC")
		}
	case fsm.NotifySlack, fsm.NotifyDiscord, fsm.NotifyHeartbeat:
	default:
		return t, fmt.Errorf("invalid format %q: expected json, slack, discord, ntfy or heartbeat", format)
	}

	t.Name = cmp.Or(name, unusedName(existing, string(t.Format)))
	return t, nil
}

func isHTTPURL(u *url.URL) bool {
	return (u.Scheme == "https" || u.Scheme == "http") && u.Hostname() != ""
}

func validPort(port string) bool {
	n, err := strconv.ParseUint(port, 10, 16)
	return port == "" || (err == nil && n > 0)
}

func unusedName(n fsm.Notifications, base string) string {
	for name, i := base, 2; ; name, i = fmt.Sprintf("%s-%d", base, i), i+1 {
		if _, taken := n.Target(name); !taken {
			return name
		}
	}
}

func detectFormat(u *url.URL) fsm.NotifyFormat {
	switch host := strings.ToLower(u.Hostname()); {
	case host == "hooks.slack.com":
		return fsm.NotifySlack
	case discordHost.MatchString(host):
		return fsm.NotifyDiscord
	case strings.HasPrefix(host, "ntfy."):
		return fsm.NotifyNtfy
	case host == "hc-ping.com":
		return fsm.NotifyHeartbeat
	}
	return fsm.NotifyJSON
}
