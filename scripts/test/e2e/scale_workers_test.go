package e2e

import (
	"context"
	"net/http"
	"strings"
	"sync"
	"testing"
)

// phpSiteCompose has an nginx that calls PHP-FPM and an HTTP server by name.
const phpSiteCompose = `services:
  front:
    image: IMAGE
    command: [nginx, -g, daemon off;]
    depends_on: [fpm, pages]
    configs: [{source: site, target: /etc/nginx/sites-enabled/default}]
    x-orch: {container_port: 80, routes: [/]}
  fpm:
    image: IMAGE
    command: [php-fpm8.2, --nodaemonize, --fpm-config, /srv/fpm.conf]
    expose: [9000]
    configs: [{source: fpm, target: /srv/fpm.conf}, {source: page, target: /srv/index.php}]
    x-orch: {scale: {min: 1, max: 2, workers: 2}}
  pages:
    image: IMAGE
    command: [php, -S, "0.0.0.0:8000", /srv/index.php]
    environment: {PHP_CLI_SERVER_WORKERS: 8}
    expose: [8000]
    configs: [{source: page, target: /srv/index.php}]
    x-orch: {protocol: http, scale: {min: 1, max: 2, workers: 8, window: 3s, cooldown: 1s}}
configs:
  site:
    content: |
      server {
        listen 80;
        location /fpm { include fastcgi_params; fastcgi_param SCRIPT_FILENAME /srv/index.php; fastcgi_pass fpm:9000; }
        location /pages { proxy_buffering off; proxy_pass http://pages:8000; }
      }
  fpm:
    content: |
      [www]
      user = www-data
      listen = 9000
      pm = static
      pm.max_children = 2
  page:
    content: |
      <?php
      if (isset($$_GET['events'])) {
        header('Content-Type: text/event-stream');
        while (true) { echo str_repeat(": tick\n", 1000); flush(); sleep(1); }
      }
      usleep(200000);
`

func TestAutoscalingOfAPHPSite(t *testing.T) {
	built := applicationsImage(t, "nginx-light", "php8.2-fpm", "php8.2-cli")
	runParallel(t)
	image := built()

	c, ctx := startCluster(t, 3, "")
	c.applyFile("compose", strings.ReplaceAll(phpSiteCompose, "IMAGE", image))
	c.checkStartUpCPUAddsNoContainer(image)
	c.awaitHealthy("front", 1)

	stop := c.keepRequesting(ctx, 10, "/fpm")
	c.awaitHealthy("fpm", 2)
	c.awaitOutput("but scale.max is 2.", "describe", "fpm")
	c.awaitOutput("write 'max: 4' in its scale", "status")
	stop()

	events, err := http.Get(c.Nodes[0].URL("/pages?events"))
	c.must(err)
	defer events.Body.Close()
	if got := events.Header.Get("Content-Type"); !strings.HasPrefix(got, "text/event-stream") {
		t.Fatalf("Content-Type = %q, want an event stream", got)
	}

	stop = c.keepRequesting(ctx, 10, "/pages")
	c.awaitHealthy("pages", 2)
	stop()

	c.awaitOutput("(0 concurrent requests", "describe", "pages") // although the stream is open
	c.awaitHealthy("pages", 1)
}

// keepRequesting requests a path with a number of clients, until stop is called or the test ends.
func (c *cluster) keepRequesting(ctx context.Context, clients int, path string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)

	var running sync.WaitGroup
	for i := range clients {
		running.Go(func() {
			for ctx.Err() == nil {
				getWithHost(c, ctx, c.Nodes[i%len(c.Nodes)], "", path) // the response is irrelevant
			}
		})
	}

	stop = func() {
		cancel()
		running.Wait()
	}
	c.t.Cleanup(stop)
	return stop
}

// slowStartSpec burns CPU for 8 s before it listens.
const slowStartSpec = `name: slow
image: IMAGE
command: [sh, -c, "timeout 8 sh -c 'while :; do :; done'; exec php -S 0.0.0.0:8000"]
private: true
health: {start_timeout: 2m}
resources: {cpus: unlimited}
scale: {max: 3, cpu: 10, window: 2s}
`

func (c *cluster) checkStartUpCPUAddsNoContainer(image string) {
	c.applyFile("slow", strings.ReplaceAll(slowStartSpec, "IMAGE", image))
	c.awaitHealthy("slow", 1)

	if events := c.ctl("events"); strings.Contains(events, "slow/2") {
		c.t.Errorf("a second container was placed:\n%s", events)
	}
}
