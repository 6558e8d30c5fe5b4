package apply_test

import (
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
)

func TestRedirectLoopIsAWarningForAServiceWithHosts(t *testing.T) {
	const (
		withHosts = `x-orch: {hosts: [shop.example], container_port: 80}, ` + confMount
		warning   = "warning: service web gets HTTPS requests as plain HTTP, and /etc/nginx/conf.d/site.conf:2 "
		setScheme = "server {\n  proxy_set_header X-Forwarded-Proto $scheme;\n}\n"
	)
	clitest.NewVolumeCluster(t)

	writeNginxProject(t, withHosts, "server {\n  return 301 https://$host$request_uri;\n}\n")
	clitest.WantOutput(t, "apply --dry-run", warning+"redirects them")

	writeNginxProject(t, withHosts, setScheme)
	clitest.WantOutput(t, "apply --dry-run", warning+"sets X-Forwarded-Proto", "$http_x_forwarded_proto")

	writeNginxProject(t, publicSite, setScheme)
	if out, err := clitest.Run(t, "apply", "--dry-run"); err != nil || strings.Contains(out, "HTTPS requests") {
		t.Errorf("without hosts: %v, output %q; want no warning", err, out)
	}
}
