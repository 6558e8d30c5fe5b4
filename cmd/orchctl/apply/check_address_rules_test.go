package apply_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"orch/cmd/orchctl/root/clitest"
	"orch/fsm"
)

const (
	adminSite  = "server {\n  location /admin {\n    allow 172.16.0.0/12;\n    deny all;\n  }\n}\n"
	confMount  = `volumes: ["./conf/site.conf:/etc/nginx/conf.d/site.conf:ro"]`
	openAdmin  = "service web: /etc/nginx/conf.d/site.conf:3 allows 172.16.0.0/12, which would admit every visitor"
	publicSite = `ports: ["80:80"], ` + confMount
)

func writeNginxProject(t *testing.T, keys, site string) {
	t.Helper()
	if err := os.MkdirAll("conf", 0o700); err != nil {
		t.Fatal(err)
	}
	clitest.WriteTestFile(t, "conf/site.conf", site)
	clitest.WriteTestFile(t, "compose.yaml", "name: shop\nservices:\n  web: {image: nginx, "+keys+"}\n")
}

func TestRuleThatAdmitsTheProxyIsRefusedUntilItsLinesAreAdded(t *testing.T) {
	l := clitest.ServeImageVolumes(t, fsm.NewestLevel)
	for _, keys := range []string{
		`ports: ["8080:80"], ` + confMount,
		`x-orch: {hosts: [shop.example], container_port: 80}, volumes: ["./conf:/etc/nginx/conf.d:ro"]`,
		publicSite,
	} {
		writeNginxProject(t, keys, adminSite)
		clitest.WantRejectedWithoutChange(t, l, "apply --yes", openAdmin)
	}

	_, err := clitest.Run(t, "apply", "--dry-run")
	clitest.WantError(t, err, "real_ip_header X-Forwarded-For;")
	lines := regexp.MustCompile(`(?m)^    .*\n`).FindAllString(err.Error(), -1)
	writeNginxProject(t, publicSite, strings.Join(lines, "")+adminSite)
	clitest.MustRun(t, "apply", "--dry-run")
}

func TestAddressRulesOfServicesWithoutVisitorsPass(t *testing.T) {
	clitest.NewVolumeCluster(t)
	for _, keys := range []string{
		`expose: [80]`,
		`ports: ["127.0.0.1:8080:80"]`,
		`ports: ["80:80"], x-orch: {private: true}`,
		`ports: ["8080:80"], x-orch: {protocol: tcp}`,
	} {
		writeNginxProject(t, keys+", "+confMount, adminSite)
		clitest.MustRun(t, "apply", "--dry-run")
	}
}

func TestRuleThatAdmitsTheProxyIsAWarningUntilTheUpgradeIsFinished(t *testing.T) {
	clitest.ServeImageVolumes(t, fsm.SafeDefaultsLevel-1)
	writeNginxProject(t, publicSite, adminSite)
	clitest.WantOutput(t, "apply --dry-run", "warning: "+openAdmin, "upgrade --finish")
}
