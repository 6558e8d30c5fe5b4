package notify

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/cli"
)

func TestNotifyURLMayHaveByteOrderMark(t *testing.T) {
	commands := Commands{Session: &cli.Session{}}
	const want = "http://127.0.0.1/hook"
	if got, err := commands.readNotifyURL(nil, "-", strings.NewReader("\ufeff"+want+" \r\n")); got != want || err != nil {
		t.Errorf("URL = %q, %v, want %q", got, err, want)
	}
	_, err := commands.readNotifyURL(nil, "-", strings.NewReader("\xff\xfeh\x00t\x00"))
	if err == nil || !strings.Contains(err.Error(), "UTF-8") {
		t.Errorf("error for UTF-16 = %v, want advice to use UTF-8", err)
	}
}
