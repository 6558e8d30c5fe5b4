package e2e

import (
	"net/http"
	"strings"
	"testing"
)

const resolverCompose = `name: shop
services:
  front:
    image: IMAGE
    command: [nginx, -g, daemon off;]
    ports: ["80:80"]
    configs: [{source: site, target: /etc/nginx/sites-enabled/default}]
  api:
    image: IMAGE
    command: python3 -m http.server 8000
    expose: [8000]
configs:
  site:
    content: "server { listen 80; resolver 127.0.0.11; set $$api api:8000; location / { proxy_pass http://$$api; } }"
`

// A new project gives nginx the resolver that it has under Compose, and so does the advice for an open one.
func TestAdviceGivesNginxDockersResolver(t *testing.T) {
	built := applicationsImage(t, "python3-django", "python3-whitenoise", "gunicorn", "nginx-light")
	runParallel(t)
	image := built()

	awaitPage := func(c *cluster) {
		c.await("nginx reaches the API", func() error { return c.getStatus(c.via.URL("/"), http.StatusOK, 1) })
	}

	t.Run("isolate", func(t *testing.T) {
		c, _ := startCluster(t, 1, "")
		c.image = image
		c.openProjects("shop")
		if plan := c.apply(resolverCompose); !strings.Contains(plan, "'orchctl project isolate shop'") {
			t.Fatalf("the plan does not advise isolation:\n%s", plan)
		}

		c.ctl("project", "isolate", "shop", "--yes")
		awaitPage(c)
	})

	t.Run("new", func(t *testing.T) {
		c, _ := startCluster(t, 1, "")
		c.image = image
		if plan := c.apply(resolverCompose); strings.Contains(plan, "127.0.0.11") {
			t.Errorf("the plan warns although the project is isolated:\n%s", plan)
		}

		awaitPage(c)
	})
}
