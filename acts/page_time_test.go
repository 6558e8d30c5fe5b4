package acts

import (
	"fmt"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"
)

// TestPageShowsLocalTime checks that timestamps are sent in UTC and shown in the viewer's time
// zone. A timestamp that another client sent in a zone further east is shown as "just now", not "in
// eight hours".
func TestPageShowsLocalTime(t *testing.T) {
	v := openTab(t, startBrowser(t), "time", 400, 400, false)
	v.do("open", chromedp.Navigate(startService(t, t.TempDir()).URL))
	for zone, localTime := range map[string]string{
		"America/New_York": "27 February 2019 at 22:04",
		"Asia/Tokyo":       "28 February 2019 at 12:04",
		"UTC":              "28 February 2019 at 03:04",
	} {
		callBrowser(v, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: zone})
		got := evaluate[[]string](v, `import("/assets/time.js").then(({ formatTimestamp, describeTime }) => {
			const ahead = (hours) => describeTime(formatTimestamp(new Date(Date.now() + hours * 3600000))).relative;
			return [formatTimestamp(new Date("2019-02-28T03:04:05Z")), describeTime("28-02-2019:05-04-03").exact, ahead(0), ahead(8), ahead(-1.9), ahead(-25), describeTime("01-01-2999:00-00-12").relative];
		})`)
		want := []string{"28-02-2019:05-04-03", localTime, "just now", "just now", "1 hour ago", "yesterday", "1 January 2999"}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("in %s: %q\nwant %q", zone, got, want)
		}
	}
}
