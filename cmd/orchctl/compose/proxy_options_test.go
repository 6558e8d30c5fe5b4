package compose

import (
	"fmt"
	"strings"
	"testing"

	"orch/fsm/appspec"
)

const passwordHash = "$2y$04$Q5wj4988FOaLkavfFF0xheWhc8l64jsJ0.nZYnF9AXYeRDcum.HSS"

func convertWithExtension(t *testing.T, keys, dotEnv string) (Project, error) {
	t.Helper()
	content := "services:\n  web: {image: web, ports: ['8080:80'], x-orch: {" + keys + "}}\n  other: {image: web, ports: ['80:80']}\n"
	return readFor(t.Context(), writeProject(t, map[string]string{"compose.yaml": content, ".env": dotEnv}), []byte(content), nil, Cluster{})
}

func TestProxyOptionsApplyToAPublishedPort(t *testing.T) {
	p, err := convertWithExtension(t, "compress: true, sticky: true, allow: [10.0.0.0/8], rate_limit: {requests: 5}, "+
		"basic_auth: {ann: '${HASH}', bob: "+strings.ReplaceAll(passwordHash, "$", "$$")+"}", "HASH='"+passwordHash+"'")
	if err != nil {
		t.Fatal(err)
	}
	s := findSpec(t, p, "web")
	if !s.Compress || !s.Sticky || len(s.Allow) != 1 || s.RateLimit == nil || s.BasicAuth["ann"] != passwordHash || s.BasicAuth["bob"] != passwordHash {
		t.Errorf("spec = %+v, want all five keys", s)
	}
	if without, err := convertWithExtension(t, "", ""); err != nil || !appspec.SameContainers(s, findSpec(t, without, "web")) {
		t.Errorf("the keys change the containers (error: %v)", err)
	}
}

func TestInvalidAccessRulesAreRefusedWithoutTheHash(t *testing.T) {
	for _, c := range []struct{ keys, dotEnv, want string }{
		{"allow: []", "", "is empty"},
		{"allow: ", "", "has no value"},
		{"allow: ['${UNSET}']", "", "expected an IP address"},
		{"basic_auth: {}", "", "is empty"},
		{"basic_auth: ", "", "has no value"},
		{"basic_auth: {bob: '${UNSET}'}", "", "the hash is empty"},
		{"basic_auth: {bob: " + passwordHash + "}", "", "$$"},
		{"basic_auth: ['bob:" + passwordHash + "']", "", "expected a mapping"},
		{"basic_auth: {bob: '${HASH}'}", "HASH=" + passwordHash, "single quotes"},
	} {
		p, err := convertWithExtension(t, c.keys, c.dotEnv)
		if got := fmt.Sprint(err, p.Notes); err == nil || !strings.Contains(got, c.want) || strings.Contains(got, passwordHash[7:15]) {
			t.Errorf("%s: error and notes = %s, want %q and no part of the hash", c.keys, got, c.want)
		}
	}
}

func TestAlertIsReadFromTheExtension(t *testing.T) {
	p, err := convertWithExtension(t, "alert: {errors: off, p95: '${P95}', memory: 80.0%}", "P95=1500ms")
	if err != nil {
		t.Fatal(err)
	}
	s := findSpec(t, p, "web")
	if want := (appspec.AlertRules{Errors: "off", P95: "1.5s", Memory: "80%"}); s.Alert != want {
		t.Errorf("alert = %+v, want %+v", s.Alert, want)
	}
	without, err := convertWithExtension(t, "", "")
	if err != nil || !appspec.SameContainers(s, findSpec(t, without, "web")) {
		t.Errorf("alert changes the containers (error: %v)", err)
	}
	for _, value := range []string{"false", "10"} {
		p, err := convertWithExtension(t, "alert: {errors: "+value+"}", "")
		if got := fmt.Sprint(err, p.Notes); err == nil || !strings.Contains(got, "such as 10%, or off") {
			t.Errorf("%s: error and notes = %s, want a refusal", value, got)
		}
	}
}

func TestKeepAliveAndBufferChangeNoContainer(t *testing.T) {
	without, err := convertWithExtension(t, "", "")
	if err != nil {
		t.Fatal(err)
	}
	unset := findSpec(t, without, "web")
	if unset.KeepAlive != nil || unset.Buffer != nil {
		t.Errorf("spec = %+v, want neither keep_alive nor buffer", unset)
	}

	for _, on := range []bool{true, false} {
		p, err := convertWithExtension(t, fmt.Sprintf("keep_alive: %t, buffer: %t", on, on), "")
		if err != nil {
			t.Fatal(err)
		}

		s := findSpec(t, p, "web")
		hasBoth := s.KeepAlive != nil && *s.KeepAlive == on && s.Buffer != nil && *s.Buffer == on
		if !hasBoth || !appspec.SameContainers(s, unset) {
			t.Errorf("spec = %+v, want the same containers, with both keys %t", s, on)
		}
	}
}

func TestMaxInFlightOfAnInternalServiceNeedsHTTP(t *testing.T) {
	convert := func(keys string) (Project, error) {
		content := "services:\n  api: {image: api, expose: [7100], x-orch: {" + keys + "}}\n"
		file := writeProject(t, map[string]string{"compose.yaml": content})
		return readFor(t.Context(), file, []byte(content), nil, Cluster{})
	}

	p, err := convert("max_in_flight: 8")
	if got := fmt.Sprint(err, p.Notes); err == nil || !strings.Contains(got, "set 'protocol: http'") {
		t.Errorf("error and notes = %s, want a refusal that names the protocol", got)
	}

	limited, err := convert("protocol: http, max_in_flight: 8")
	if err != nil {
		t.Fatal(err)
	}
	without, err := convert("protocol: http")
	if err != nil {
		t.Fatal(err)
	}

	if s := findSpec(t, limited, "api"); s.MaxInFlight != 8 || !appspec.SameContainers(s, findSpec(t, without, "api")) {
		t.Errorf("spec = %+v, want the same containers with a limit of 8", s)
	}
}
