package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"orch/scripts/testkit/testcluster"
)

const (
	// assetSiteCompose needs a name, an image and a number of replicas.
	assetSiteCompose = `name: %[1]s
services:
  %[1]s:
    image: %[2]s
    deploy: {replicas: %[3]d}
    x-orch:
      container_port: 8000
      hosts: [%[1]s.test]
      health: {path: /, failures: 10}
      rollout: {healthy_within: 5m}
`
	// assetFrontCompose adds an nginx that calls the site by name. It needs that name, and an image.
	assetFrontCompose = `  front:
    image: %[2]s
    command: [sh, /site/front.sh, "http://%[1]s:8000"]
    depends_on: [%[1]s]
    x-orch: {container_port: 8000, hosts: [front.test], health: {path: /up, failures: 10}}
`
)

// Each version has only its own script and style sheet, under names with a hash.
func TestPagesFindTheirAssetsDuringUpdateAndRollback(t *testing.T) {
	built := applicationsImage(t, "python3-django", "python3-whitenoise", "gunicorn", "nginx-light")
	runParallel(t)
	base := built()

	for _, site := range []struct {
		name, app   string
		replicas    int
		behindNginx bool
	}{
		{name: "django-1", app: "django", replicas: 1},
		{name: "django-3", app: "django", replicas: 3},
		{name: "spa-1", app: "spa", replicas: 1},
		{name: "spa-3", app: "spa", replicas: 3},
		{name: "by-name", app: "django", replicas: 1, behindNginx: true},
	} {
		t.Run(site.name, func(t *testing.T) {
			oldImage := assetSiteImage(t, base, site.app, "1")
			newImage := assetSiteImage(t, base, site.app, "2")
			c, _ := startCluster(t, 3, "")

			host := site.name + ".test"
			front := ""
			if site.behindNginx {
				host = "front.test"
				front = fmt.Sprintf(assetFrontCompose, site.name, oldImage)
			}
			applyArgs := func(image string) []string {
				yaml := fmt.Sprintf(assetSiteCompose, site.name, image, site.replicas)
				path, err := c.WriteSpec("compose", yaml+front)
				c.must(err)
				return []string{"apply", "--yes", "--wait", "5m", "-f", path}
			}

			c.ctl(applyArgs(oldImage)...)
			b := startBrowser(t, chromedp.Flag("host-resolver-rules", "MAP "+host+" "+c.via.IP))
			url := "http://" + host + ":" + testcluster.ProxyPort()

			update := b.loadDuring(c, url, applyArgs(newImage)...)
			if mixed := checkPages(t, update, "1", "2"); mixed == 0 {
				t.Error("no page was loaded while both versions served")
			}

			rollback := b.loadDuring(c, url, "rollback", "-p", site.name, "--yes", "--wait", "5m")
			checkPages(t, rollback, "2", "1") // it does not wait for rollout.steady, so the versions may not mix
		})
	}
}

func assetSiteImage(t *testing.T, base, app, version string) string {
	t.Helper()
	return sharedImage(t, app+version, func(_, image string) error {
		return runBuild("testdata/assets", "docker", "build", "-q", "--no-cache", "-t", image, "-f", app+".Dockerfile",
			"--build-arg", "BASE="+base, "--build-arg", "VERSION="+version, ".")
	})
}

// loadedPage has the versions of a page's parts. A part that did not take effect has none.
type loadedPage struct{ HTML, Script, Style string }

const loadedPageScript = `({
	HTML: document.title,
	Script: window.scriptVersion ?? "",
	Style: getComputedStyle(document.documentElement).getPropertyValue("--version").trim(),
})`

// loadDuring loads a page with an empty cache before an orchctl command, while it runs, and after it.
func (b *browser) loadDuring(c *cluster, url string, args ...string) []loadedPage {
	b.t.Helper()
	_, err := chromedp.Call(b.ctx, network.SetCacheDisabled, network.SetCacheDisabledParams{CacheDisabled: true})
	c.must(err)

	load := func() loadedPage {
		b.do(chromedp.Navigate(url))
		page, err := chromedp.Run(stepContext(b.t, b.ctx, time.Minute), chromedp.Evaluate[loadedPage](loadedPageScript))
		c.must(err)
		return page
	}
	pages := []loadedPage{load()}

	done := make(chan error, 1)
	go func() {
		_, err := c.via.Ctl(c.t.Context(), args...)
		done <- err
	}()

	for len(done) == 0 {
		pages = append(pages, load())
	}
	c.must(<-done)

	return append(pages, load())
}

// checkPages excuses only the last page of the version that leaves. Pages are loaded one at a time, so no
// other can have been loading when that version's last container left.
// It returns the number of pages during which the versions alternated.
func checkPages(t *testing.T, pages []loadedPage, from, to string) (mixed int) {
	t.Helper()
	firstNew := slices.IndexFunc(pages, func(p loadedPage) bool { return p.HTML == to })
	lastOld := -1
	for i, p := range pages {
		if p.HTML == from {
			lastOld = i
		}
	}
	if firstNew < 0 || lastOld < 0 || lastOld == len(pages)-1 {
		t.Fatalf("pages = %v, want version %s first and version %s last", pages, from, to)
	}

	var broken []string
	for i, p := range pages {
		complete := p.HTML != "" && p.Script == p.HTML && p.Style == p.HTML
		if !complete && i != lastOld {
			broken = append(broken, fmt.Sprintf("page %d: %+v", i, p))
		}
	}

	mixed = max(0, lastOld-firstNew+1)
	t.Logf("version %s to %s: %d pages, %d of them while both served; the last old page was %+v",
		from, to, len(pages), mixed, pages[lastOld])
	if len(broken) > 0 {
		t.Errorf("%d pages lack their script or styles: %s", len(broken), strings.Join(broken, ", "))
	}

	return mixed
}
