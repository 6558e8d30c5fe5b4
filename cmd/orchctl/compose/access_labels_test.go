package compose

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"orch/fsm"
	"orch/fsm/appspec"
)

const (
	openToEveryone = "web would be open to everyone"
	withHosts      = "x-orch: {hosts: [a.test]}, "
	passwordLabels = "labels: [R.a.middlewares=auth, M.auth.basicauth.users=bob:hash]"
)

// readAccessLabels reads the service web with the given keys, and other services. Traefik's labels are abbreviated.
func readAccessLabels(t *testing.T, in Input, level int, keys, others string) (Project, error) {
	t.Helper()
	content := "services:\n  web: {image: traefik/whoami, " + keys + "}\n" + others
	content = strings.NewReplacer("R.", "traefik.http.routers.", "M.", "traefik.http.middlewares.").Replace(content)
	in.Files = []File{{writeProject(t, nil), []byte(content)}}
	return ReadFiles(t.Context(), in, func([]appspec.Spec) Cluster { return Cluster{Level: level} })
}

func TestLabelsThatRestrictNothingAreAccepted(t *testing.T) {
	for _, labels := range []string{
		"'R.a.rule=Host(`clientip.test`) && PathPrefix(`/auth`)', R.a.tls.certresolver=le",
		"'R.a.middlewares=${UNSET:-}'",
		"'R.a.middlewares=Https, gzip@docker', M.Https.redirectScheme.scheme=https, M.gzip.compress=true",
		"'R.a.middlewares=h,p,r,b,l', M.h.headers.stsSeconds=1, M.p.stripprefix.prefixes=/a, M.r.retry.attempts=2, " +
			"M.b.buffering.maxRequestBodyBytes=1, M.l.ratelimit.average=5",
		"R.a.middlewares=all, 'M.all.chain.middlewares=z,inner', M.inner.chain.middlewares=z, M.z.compress=true",
		"R.a.middlewares=shared",
		"R.a.tls=true, R.a.tls.options=default, R.b.tls.options=default@file, R.c.tls.options=",
		"M.unused.basicauth.users=bob:hash",
		"R.a.middlewares=auth, traefik.enable=False",
		"'traefik.frontend.rule=Host:a.test', traefik.frontend.headers.SSLRedirect=true, traefik.frontend.auth.basic=",
		"caddy=auth.test, 'caddy.reverse_proxy={{upstreams}}', 'caddy.reverse_proxy.header_up=X-Real-IP {client_ip}'",
		"caddy.@api.path=/basicauth, com.example.basic_auth=true",
	} {
		const inactive = "  proxy: {image: traefik, profiles: [old], labels: [M.shared.compress=true]}\n"
		p, err := readAccessLabels(t, Input{}, fsm.NewestLevel, withHosts+"labels: ["+labels+"]", inactive)
		if err != nil || !p.Specs[0].Public() {
			t.Errorf("%s: error = %v, want a public service", labels, err)
		}
	}
}

func TestAccessLabelsAreAcceptedUnlessTheServiceIsOpen(t *testing.T) {
	hash := "$$2y$$10$$" + strings.Repeat("a", 53)
	for _, keys := range []string{
		"expose: [80]",
		"ports: ['8080:80']", // Compose also opens this port without the proxy
		"ports: ['80:80'], x-orch: {private: true}",
		"ports: ['8080:80'], x-orch: {routes: []}",
		"x-orch: {hosts: [a.test], allow: [10.0.0.0/8]}",
		"x-orch: {hosts: [a.test], basic_auth: {bob: '" + hash + "'}}",
	} {
		if _, err := readAccessLabels(t, Input{}, fsm.NewestLevel, keys+", "+passwordLabels, ""); err != nil {
			t.Errorf("%s: error = %v, want none", keys, err)
		}
	}
}

func TestProjectMayKeepItsOwnProxyInFront(t *testing.T) {
	for _, proxy := range []string{
		"image: 'traefik:v3', ports: ['80:80'], labels: [R.dashboard.middlewares=auth@file]",
		"image: 'traefik:1.7', " + withHosts + "labels: [traefik.frontend.auth.basic=bob:hash]",
		"image: lucaslorentz/caddy-docker-proxy, " + withHosts + "labels: [caddy.basicauth.bob=hash]",
		"image: own-proxy, " + withHosts + "labels: [R.dashboard.middlewares=auth, R.dashboard.service=api@internal]",
	} {
		p, err := readAccessLabels(t, Input{}, fsm.NewestLevel, passwordLabels, "  proxy: {"+proxy+"}\n")
		if err != nil || p.Specs[0].Public() || !p.Specs[1].Public() {
			t.Errorf("%s: specs = %+v, error = %v, want only the proxy to be public", proxy, p.Specs, err)
		}
	}
}

func TestAccessLabelsDoNotStopCommandsThatPublishNothing(t *testing.T) {
	for _, in := range []Input{{Services: []string{"worker"}}, {Services: []string{"web"}, ForRun: true}} {
		p, err := readAccessLabels(t, in, fsm.NewestLevel, withHosts+passwordLabels, "  worker: {image: x}\n")
		if err != nil || len(p.Specs) != 2 {
			t.Errorf("%+v: %d specs, error = %v, want both services to be converted", in, len(p.Specs), err)
		}
	}
}

func TestOpenServiceWithAccessLabelsIsRefused(t *testing.T) {
	for labels, want := range map[string]string{
		"R.a.middlewares=auth, M.auth.basicauth.users=bob:hash":                    "routers.a.middlewares (auth)",
		"R.a.Middlewares=lan@docker, M.lan.ipAllowList.sourceRange=10.0.0.0/8":     "(lan@docker)",
		"'R.a.middlewares=gzip, auth', M.gzip.compress=true":                       "(auth)",
		"R.a.middlewares=sso, M.sso.plugin.oidc.secret=hash":                       "(sso)",
		"R.a.middlewares=undefined":                                                "(undefined)",
		"R.a.middlewares=gzip@file, M.gzip.compress=true":                          "(gzip@file)",
		"R.a.middlewares=shared, M.shared.compress=true":                           "(shared)",
		"R.a.middlewares=c, 'M.c.chain.middlewares=z,sso@file', M.z.compress=true": "(c)",
		"R.a.middlewares=c, M.c.chain.middlewares=c":                               "(c)",
		"R.a.middlewares=auth, R.b.middlewares=auth":                               "routers.b.middlewares (auth)",
		"R.a.middlewares=deny, R.a.service=noop@internal":                          "(deny)",
		"'R.a.rule=Host(`a.test`) && ClientIP(`10.0.0.0/8`)'":                      "routers.a.rule (ClientIP)",
		"traefik.frontend.auth.basic.users=bob:hash":                               "traefik.frontend.auth.basic.users",
		"traefik.admin.frontend.whiteList.sourceRange=10.0.0.0/8":                  "whiteList.sourceRange",
		"traefik.frontend.whitelistSourceRange=10.0.0.0/8":                         "whitelistSourceRange",
		"caddy.basicauth.bob=hash":                                                 "caddy.basicauth.bob",
		"caddy_1.route.0_basic_auth.bob=hash, traefik.enable=false":                "caddy_1.route.0_basic_auth.bob",
		"caddy.forward_auth=sso:9091":                                              "caddy.forward_auth",
		"R.a.tls.options=mtls@file":                                                "routers.a.tls.options",
		"caddy.import=auth":                                                        "caddy.import",
		"caddy.@lan.remote_ip=10.0.0.0/8":                                          "caddy.@lan.remote_ip",
		"'caddy.@outside=not client_ip private_ranges'":                            "caddy.@outside",
	} {
		const other = "  other: {image: x, labels: [M.shared.forwardauth.address=http://sso]}\n"
		_, err := readAccessLabels(t, Input{}, fsm.NewestLevel, withHosts+"labels: ["+labels+"]", other)
		text := fmt.Sprint(err)
		if !strings.Contains(text, ":2: services.web.labels: "+openToEveryone) || !strings.Contains(text, want) {
			t.Errorf("%s: error = %v, want a refusal that names %q", labels, err, want)
		}
		if strings.Contains(text, "hash") || strings.Count(text, "basic_auth or allow") != 1 {
			t.Errorf("%s: error = %v, want the advice once, and no credentials", labels, err)
		}
	}
}

func TestAccessLabelsAreRefusedOnEveryRouteOnceTheUpgradeIsFinished(t *testing.T) {
	for _, keys := range []string{
		withHosts + passwordLabels,
		withHosts + "labels: [R.b.rule=Path(`/`)], deploy: {" + passwordLabels + "}",
		withHosts + "labels: {'R.${NAME}.middlewares': auth}",
		"x-orch: {routes: [/admin]}, " + passwordLabels,
		"x-orch: {hosts: [a.test], deny: {agents: [bot]}}, " + passwordLabels,
		"ports: ['80:3000'], " + passwordLabels,
	} {
		_, err := readAccessLabels(t, Input{}, fsm.SafeDefaultsLevel, keys, "")
		if err == nil || !strings.Contains(err.Error(), openToEveryone) {
			t.Errorf("%s: error = %v, want %q", keys, err, openToEveryone)
		}

		p, err := readAccessLabels(t, Input{}, fsm.SafeDefaultsLevel-1, keys, "")
		warnings := strings.Join(p.Warnings, "\n")
		warns := strings.Contains(warnings, openToEveryone) && strings.Contains(warnings, "apply refuses this")
		if err != nil || !warns {
			t.Errorf("%s: before --finish: warnings = %q, error = %v, want only a warning", keys, warnings, err)
		}
	}
}

func TestServiceThatNginxProxyKeptInternalIsRefused(t *testing.T) {
	const internal = "environment: [VIRTUAL_HOST=a.test, NETWORK_ACCESS=internal]"
	envFile := filepath.Join(t.TempDir(), "web.env")
	if err := os.WriteFile(envFile, []byte("VIRTUAL_HOST=a.test\nNETWORK_ACCESS=internal\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, keys := range []string{internal, "env_file: " + envFile} {
		_, err := readAccessLabels(t, Input{}, fsm.NewestLevel, withHosts+keys, "")
		text := fmt.Sprint(err)
		if !strings.Contains(text, openToEveryone) || !strings.Contains(text, "NETWORK_ACCESS") {
			t.Errorf("%s: error = %v, want a refusal that names NETWORK_ACCESS", keys, err)
		}
	}

	for _, keys := range []string{
		internal,
		"x-orch: {hosts: [a.test], allow: [10.0.0.0/8]}, " + internal,
		withHosts + "environment: [VIRTUAL_HOST=a.test, NETWORK_ACCESS=external]",
		withHosts + "environment: [NETWORK_ACCESS=internal]", // the application's own variable
	} {
		if _, err := readAccessLabels(t, Input{}, fsm.NewestLevel, keys, ""); err != nil {
			t.Errorf("%s: error = %v, want none", keys, err)
		}
	}
}

func TestAdviceToRemoveAProxyAsksForItsAccessRules(t *testing.T) {
	_, err := readAccessLabels(t, Input{}, fsm.NewestLevel, "expose: [80]", traefikService)
	if want := "basic_auth or allow wherever this proxy restricts access"; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("error = %v, want %q", err, want)
	}
}
