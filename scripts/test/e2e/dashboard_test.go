package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

const dashboardMarkup = "<b id=injected>bold</b>"

const dashboardSpec = `name: shop
image: %s
env: {BANNER: "` + dashboardMarkup + `\n"}
scale: {min: 1, max: 3}
turn: exact
volumes: [{name: orders, target: /data, scope: cluster, backup: {every: 24h}}]
jobs: {report: {schedule: '30 2 29 2 *', command: [/migrate, report]}}
` + fastRollout

// TestDashboard uses 'orchctl ui' in Chromium, as a reader and then as an admin whose node, the
// leader, is killed.
func TestDashboard(t *testing.T) {
	runParallel(t)
	b := startBrowser(t)
	c, ctx := startCluster(t, 3, "")
	first := c.Nodes[0]
	c.on(first).applyFile("shop", fmt.Sprintf(dashboardSpec, testdataImage(t, "migrate")))
	if _, err := first.WaitHealthy(stepContext(t, ctx, time.Minute), 1); err != nil {
		t.Fatal(err)
	}

	link := startDashboard(t, ctx, first, "ann", "read")
	home, _, _ := strings.Cut(link, "#")
	for _, step := range [][2]string{{home, "login"}, {link, "live"}, {home, "live"}} {
		b.load(step[0])
		b.waitFor("document.body.dataset.state === %q && !location.hash.includes('login=')", step[1])
		b.expectNoErrors(step[1] == "login")
	}
	visitDashboardPages(b, "#injected, [data-action]")
	expectCoreBeforeCharts(b)
	b.waitFor("location.hash = '#/services/shop'")
	b.waitForText("main", "The rest needs the deploy role")
	searchDashboardLogs(b)
	// Ages do not depend on the browser's clock.
	b.waitFor("Date.now = () => new Date().getTime() + 10 * 86400e3, location.hash = '#/'")
	b.waitFor("document.querySelector('[data-leader]') && /(s|min) ago/.test(document.body.innerText) && !/days ago/.test(document.body.innerText)")
	if _, err := first.Ctl(ctx, "revoke", "ann"); err != nil {
		t.Fatal(err)
	}
	b.waitForText("body[data-state=denied]", "ann has no access")
	b.waitFor("!document.body.innerText.includes('shop')")

	leader, err := c.Leader(ctx)
	if err != nil {
		t.Fatal(err)
	}
	b.load(startDashboard(t, ctx, leader, "bob", "admin"))
	b.waitFor("document.body.dataset.state === 'live'")
	b.expectNoErrors(true)
	visitDashboardPages(b, "#injected")
	b.waitFor("location.hash = '#/services/shop'")
	b.waitFor("/BANNER/.test(document.querySelector('.settings').textContent) && !document.body.textContent.includes('bold')")
	confirmAction(b, "#/volumes", "backup", "orchctl volume backup orders", "was requested")
	confirmAction(b, "#/jobs", "run-job", "orchctl job run shop/report", "A run of shop/report")
	b.waitFor("location.hash = '#/'")
	awaitLeaderOnMap(b, c)
	b.waitForText("#last-change", "by bob: job requested shop")

	c.on(leader).applyFile("worker", fmt.Sprintf("{name: worker, image: %s, command: ['3'], private: true}", testdataImage(t, "task")))
	b.waitFor("location.hash = '#/services/worker'")
	b.waitFor(`/crashing.*exit code 3.*exiting with 3.*Requests/s.test(document.querySelector('main').textContent)`)
	b.waitFor("location.hash = '#/'")
	b.waitForText(".problem", "exit code 3")
	showDashboardDeployments(b, c, leader)
	b.expectNoErrors(false)

	testutil.WaitFor(t, "three voters", func() bool {
		out, _ := leader.Ctl(ctx, "status", "-o", "json")
		return strings.Contains(out, `"may_lose": 1`)
	})
	leader.Kill()
	b.waitFor("document.querySelector('body[data-state=live] [data-leader]').dataset.leader !== %q", leader.ID)
	b.waitForText("main", "leader-elected")
	confirmAction(b, "#/services/shop", "stop", "orchctl stop shop", "is stopping")
	b.waitForText("[data-action=start]", "Start")

	for _, n := range c.Nodes {
		if n.Running() {
			n.Kill()
		}
	}
	b.waitForText("body[data-state=stale] main", "shop")
	b.expectNoErrors(true)
}

// expectCoreBeforeCharts checks that a laptop's first screen has the map, the table with its turn and the window of
// requests, in that order, and that the charts follow.
func expectCoreBeforeCharts(b *browser) {
	b.t.Helper()
	const box = "document.querySelector(%q).getBoundingClientRect()"
	b.do(chromedp.EmulateViewport(1366, 900))

	for _, page := range []struct {
		route, chart string
		core         []string
	}{
		{"#/", ".sparkline", []string{".map:has(.chip.next)", "table:has(.tag.next)", ".steps"}},
		{"#/services/shop", ".chart", []string{"table:has(.tag.next)", ".steps"}},
	} {
		b.waitFor("location.hash = %q", page.route)
		for i, part := range page.core {
			b.waitFor(box+".bottom + scrollY <= 900", part)
			b.waitFor(box+".bottom <= "+box+".top", part, page.chart)
			if i > 0 {
				b.waitFor(box+".top <= "+box+".top", page.core[i-1], part)
			}
		}
	}

	b.expectFitsPhone()
}

// awaitLeaderOnMap asks the cluster each time, because a busy machine can cause an election.
func awaitLeaderOnMap(b *browser, c *cluster) {
	b.t.Helper()
	const marked = "document.querySelector('[data-leader]')?.dataset.leader ?? ''"
	testutil.WaitFor(b.t, "the map marks the leader", func() bool {
		shown, _ := chromedp.Run(stepContext(b.t, b.ctx, b.patience), chromedp.Evaluate[string](marked))
		leader, err := c.Leader(c.ctx)
		return err == nil && shown == leader.ID
	})
}

// startDashboard runs 'orchctl ui' through a node, as a new remote user, and returns its link.
func startDashboard(t *testing.T, ctx context.Context, n *testcluster.Node, name, role string,
	flags ...string) string {
	t.Helper()
	user := grantAndLogIn(t, ctx, n, name, role, flags...)
	cmd := exec.Command(filepath.Join(binaries.Dir, "orchctl"), "ui", "--no-open", "-o", "json", "--addr", n.IP+":7480")
	cmd.Env, cmd.Stderr = []string{"XDG_CONFIG_HOME=" + user.home}, t.Output()
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	wait, err := testutil.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cmd.Process.Signal(os.Interrupt)
		if err := wait(); err != nil {
			t.Errorf("orchctl ui after Ctrl-C: %v", err)
		}
	})
	var printed struct{ URL string }
	if err := json.NewDecoder(stdout).Decode(&printed); err != nil {
		t.Fatal(err)
	}
	return printed.URL
}

// visitDashboardPages checks that every page shows its data, and nothing that matches a selector.
func visitDashboardPages(b *browser, absent string) {
	b.t.Helper()
	for _, page := range []struct{ route, title, text string }{
		{"#/", "", "n3"},
		{"#/services", "Services", "shop"},
		{"#/services/shop", "shop", "migrate"},
		{"#/services/shop?range=30d", "shop", "None were recorded in this period"},
		{"#/nodes", "Nodes", "n3"},
		{"#/nodes/n2", "n2", "CPU"},
		{"#/volumes", "Volumes", "orders"},
		{"#/jobs", "Jobs", "report"},
		{"#/certificates", "Certificates", "orchctl cert"},
		{"#/events", "Events", "ann"},
		{"#/logs?service=shop", "Logs", dashboardMarkup},
	} {
		b.waitFor("location.hash = %q", page.route)
		b.waitForText("h1", page.title)
		b.waitForText("main", page.text)
		b.waitFor("!document.querySelector(%q)", absent)
	}
	b.expectNoErrors(false)
}

// showDashboardDeployments deploys a project, and finds that deployment on both pages that list it.
func showDashboardDeployments(b *browser, c *cluster, n *testcluster.Node) {
	b.t.Helper()
	path, err := c.WriteSpec("blog", fmt.Sprintf("{name: web, image: %s, private: true}", testdataImage(b.t, "migrate")))
	if err == nil {
		_, err = n.Ctl(b.t.Context(), "apply", "--yes", "--wait", "0", "-f", path, "-p", "blog",
			"--why", dashboardMarkup)
	}
	if err != nil {
		b.t.Fatal(err)
	}
	b.waitFor("location.hash = '#/services'")
	b.waitForText("[data-project=blog]", "web")
	b.click("[data-project=blog] button[aria-expanded=false]")
	b.waitForText(".deployment strong", dashboardMarkup)
	b.waitFor("location.hash = '#/services/web'")
	b.waitForText("h1", "web")
	b.waitForText(".deployment .detail", "web")
	b.waitFor("!document.querySelector('#injected')")
	b.waitFor("location.hash = '#/'")
	awaitLeaderOnMap(b, c)
}

// searchDashboardLogs types into the fields of the log page.
func searchDashboardLogs(b *browser) {
	b.t.Helper()
	b.waitFor("location.hash = '#/logs?service=shop'")
	for _, search := range []struct{ grep, since, until, selector, want string }{
		{"b.ld", "1h", "", ".log-line", dashboardMarkup},
		{"absent", "", "", ".log", "No lines found"},
		{"b.ld", "", "2999-01-01", "#log-state", "End of the range · 1 line"},
		{"", "", "2020-01-01", "#log-state", "End of the range · 0 lines"},
		{"", "soon", "", ".notice", `Since "soon": expected`},
		{"(", "", "", ".notice", "invalid search pattern"},
	} {
		b.waitFor("(({grep, since, until}) => ([grep.value, since.value, until.value] = [%q, %q, %q]))(document.querySelector('.log-search'))",
			search.grep, search.since, search.until)
		b.click(".log-search button")
		b.waitForText(search.selector, search.want)
		b.waitFor("(new URLSearchParams(location.hash).get('grep') ?? '') === %q", search.grep)
	}
	b.expectNoErrors(true) // the last two were refused
}

func confirmAction(b *browser, route, action, command, result string) {
	b.t.Helper()
	b.waitFor("location.hash = %q", route)
	b.click("button[data-action=" + action + "]")
	b.waitForText("dialog[open]", command)
	b.click("dialog[open] button[data-confirm]")
	b.waitForText("#toasts", result)
}
