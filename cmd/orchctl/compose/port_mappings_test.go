package compose

import (
	"reflect"
	"strings"
	"testing"
)

func TestUDPBesideTCPOnPort443IsLeftOut(t *testing.T) {
	for _, c := range []struct{ ports, withoutUDP string }{
		{`"80:80", "443:443", "443:443/udp"`, `"80:80", "443:443"`},
		{`"443:443/udp", "443:443/tcp"`, `"443:443"`},
		{`"0.0.0.0:443:443", "[::]:443:443/udp"`, `"443:443"`},
		{`"127.0.0.1:443:443/udp", "127.0.0.1:443:443"`, `"127.0.0.1:443:443"`},
		{`"${HTTPS:-8443}:443", "${HTTPS:-8443}:443/udp"`, `"8443:443"`},
		{`"443:8443", "443:8443/UDP"`, `"443:8443"`},
		{`{target: 443, published: 443, protocol: udp}, {target: 443, published: "443"}`, `"443:443"`},
	} {
		p := mustConvertServices(t, Cluster{}, "web: {image: caddy, ports: ["+c.ports+"]}")
		wantNotes(t, p, "UDP is not published")

		want := mustConvertServices(t, Cluster{}, "web: {image: caddy, ports: ["+c.withoutUDP+"]}")
		if !reflect.DeepEqual(p.Specs, want.Specs) {
			t.Errorf("%s: specs = %+v, want %+v", c.ports, p.Specs, want.Specs)
		}
	}
}

func TestOtherUDPIsRefused(t *testing.T) {
	for _, ports := range []string{
		`"443:443/udp"`,
		`"53:53", "53:53/udp"`,
		`"443:443", "443:51820/udp"`,
		`"443:443", "443:443/sctp"`,
		`"443:443", "443:443/udp", "10000:10000/udp"`,
		`"443-444:443-444", "443-444:443-444/udp"`,
	} {
		_, err := convertServices(t, Cluster{}, "web: {image: caddy, ports: ["+ports+"]}")
		if err == nil || !strings.Contains(err.Error(), "the nodes publish only TCP") {
			t.Errorf("%s: error = %v, want a refusal", ports, err)
		}
	}
}

func TestGuessedHTTPNamesProtocol(t *testing.T) {
	for keys, want := range map[string]bool{
		`ports: ["8080:8080"]`:                            true,
		`ports: ["127.0.0.1:9000:8080"]`:                  true,
		`ports: ["8080:8080"], x-orch: {protocol: http}`:  false,
		`ports: ["8080:8080"], x-orch: {protocol: http2}`: false,
		`ports: ["8080:80"]`:                              false,
		`ports: ["50051:50051"]`:                          false,
	} {
		line := mustConvertServices(t, Cluster{}, "api: {image: api, "+keys+"}").Chosen[0]
		if got := strings.Contains(line, "for gRPC, set x-orch: {protocol: http2}"); got != want {
			t.Errorf("%s: line = %q; names protocol = %v, want %v", keys, line, got, want)
		}
	}
}

func TestUnquotedVariableInBracketsNamesItsLine(t *testing.T) {
	_, err := convertServices(t, Cluster{}, "web:", "  image: ${IMAGE}", "  ports: [${PORT}:80]")
	if err == nil || !strings.Contains(err.Error(), "compose.yaml:4: a variable inside { } or [ ] needs quotes") {
		t.Errorf("error = %v, want the advice to quote line 4", err)
	}
}
