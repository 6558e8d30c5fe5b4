package e2e

import (
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"orch/scripts/testkit/testcluster"
)

// TestDashboardShowsLoad holds an upload open on each node, and finds their sum on the service's page.
func TestDashboardShowsLoad(t *testing.T) {
	runParallel(t)
	b := startBrowser(t)
	c, ctx := startCluster(t, 3, "")
	first := c.Nodes[0]
	c.applyFile("shop", fmt.Sprintf("{name: shop, image: %s, buffer: false, scale: {min: 2, max: 3, workers: 4}}",
		testdataImage(t, "upload")))
	_, err := first.WaitHealthy(stepContext(t, ctx, time.Minute), 2)
	c.must(err)

	b.load(startDashboard(t, ctx, first, "ann", "read"))
	b.waitFor("document.body.dataset.state === 'live'")
	b.waitFor("location.hash = '#/services/shop'")
	b.waitForText(".two-axes .key.good b", "2")

	for _, n := range c.Nodes {
		conn, err := net.Dial("tcp", net.JoinHostPort(n.IP, testcluster.ProxyPort()))
		c.must(err)
		defer conn.Close()

		_, err = fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: shop\r\nContent-Length: 900000\r\n\r\n%500000s", "")
		c.must(err)
	}
	b.waitFor("document.querySelector('.two-axes .key.info b').textContent === '3'")
	b.waitForText(".two-axes footer", "2 containers")

	const shares = "[...document.querySelectorAll('[data-label^=Share]:not(.client-ranking *)')]" +
		".map((e) => e.textContent).join()"
	c.await("equal shares", func() error {
		for range 2 {
			resp, err := http.Get(first.URL("/"))
			c.must(err)
			resp.Body.Close()
		}

		got, err := chromedp.Run(stepContext(t, b.ctx, b.patience), chromedp.Evaluate[string](shares))
		if err == nil && got != "50%,50%" {
			return fmt.Errorf("the page shows %q", got)
		}
		return err
	})

	b.expectFitsPhone()
	b.expectNoErrors(false)
}
