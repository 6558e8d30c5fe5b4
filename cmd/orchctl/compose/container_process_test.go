package compose

import (
	"strings"
	"testing"
)

func TestFaultySignalsAndHealthTestsAreRefusedByLine(t *testing.T) {
	_, err := readBinds(t, "a: {image: x, stop_signal: SIGFOO}\nb: {image: x, healthcheck: {test: [curl, -f, x]}}\n"+
		"c: {image: x, stop_signal: rtmin+3, healthcheck: {test: curl -f x}}", nil, Cluster{})
	for _, want := range []string{":3: services.a.stop_signal: expected a Linux signal", ":4: services.b.healthcheck.test: expected a list that starts with CMD"} {
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "services.c") {
			t.Errorf("error = %v, want %q and nothing about c", err, want)
		}
	}
}

func TestLimitsNameTheResponseTimeoutOfAPrivateService(t *testing.T) {
	p, err := readBinds(t, "a: {image: x, ports: ['3000:3000']}\nb: {image: x, ports: ['8080:80']}", nil, Cluster{})
	if err != nil || p.Specs[0].Public() || p.Specs[1].Public() {
		t.Fatalf("specs = %+v (%v), want two private services", p.Specs, err)
	}
	if got := p.Limits(); !strings.Contains(got, "HTTP response") {
		t.Errorf("limits = %q, want the response timeout", got)
	}
}
