package specfile

import (
	"fmt"
	"strings"
	"testing"
)

const saltAndDigest = "Q5wj4988FOaLkavfFF0xheWhc8l64jsJ0.nZYnF9AXYeRDcum.HSS"

func proxyOptionsFile(keys string) []byte {
	return []byte("name: web\nimage: web\n" + strings.ReplaceAll(keys, "REST", saltAndDigest) + "\n")
}

func TestValidProxyOptionsRoundTrip(t *testing.T) {
	for _, keys := range []string{
		"compress: true\nsticky: true\nrate_limit: {requests: 5}",
		"rate_limit: {requests: 1000000, per: 24h}",
		"deny: {agents: [GPTBot, bot, meta-externalagent/1.1, 'Macintosh; PPC'], addresses: [192.0.2.7, '2001:db8::/32']}",
		"deny: {agents: ['AppleWebKit/537.36 (KHTML, like Gecko) Chrome/78.']}",
		"deny: {agents: [], addresses: []}",
		"protocol: tcp\npublic_port: 5432\ndeny: {addresses: [10.0.0.0/8]}",
		"basic_auth: {bob: $2y$05$REST, a@example.com: $2a$14$REST, zoë: $2b$04$REST, 7: 'sealed:01ab'}",
		"protocol: tcp\npublic_port: 5432\nallow: [10.0.0.0/8]",
		"private: true\nports: [{public: 81, container: 8000}]\nbasic_auth: {bob: $2y$05$REST}\nallow: ['::1']",
	} {
		specs, err := Parse("f", proxyOptionsFile(keys))
		if err == nil {
			_, err = Marshal(specs[0])
		}
		if err != nil {
			t.Errorf("%s: %v", keys, err)
		}
	}
}

// Neither value of these keys may be taken for a default, and left out.
func TestKeepAliveAndBufferArePrintedAsWritten(t *testing.T) {
	for _, keys := range []string{
		"keep_alive: true", "keep_alive: false", "buffer: true", "buffer: false", "buffer: false\nprotocol: http2",
	} {
		specs, err := Parse("f", proxyOptionsFile(keys))
		if err != nil {
			t.Fatalf("%s: %v", keys, err)
		}

		text, err := Marshal(specs[0].WithDefaults())
		if want, _, _ := strings.Cut(keys, "\n"); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("printed %q, %v; want %q", text, err, want)
		}
	}
}

func TestAllowAcceptsAddressesAndPrefixes(t *testing.T) {
	specs, err := Parse("f", proxyOptionsFile("allow: [192.0.2.7, '::1', 2001:db8::/32, '::ffff:192.0.2.8', '::ffff:10.0.0.0/104']"))
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprint(AllowedPrefixes(specs[0])), "[192.0.2.7/32 ::1/128 2001:db8::/32 192.0.2.8/32 10.0.0.0/8]"; got != want {
		t.Errorf("prefixes = %s, want %s", got, want)
	}
}

func TestInvalidProxyOptionsAreExplainedWithoutSecrets(t *testing.T) {
	for _, c := range []struct{ keys, want string }{
		{"allow:", "f:3: allow: has no value"},
		{"allow: []", "f:3: allow: is empty"},
		{"allow: [example.com]", "allow[0]: expected an IP address"},
		{"allow: ['fe80::1%eth0']", "expected an IP address"},
		{"allow: ['::ffff:10.0.0.0/8']", "expected an IP address"},
		{"allow: [10.1.2.3/8]", "10.0.0.0/8 for the network, or 10.1.2.3 for one"},
		{"allow: [" + strings.Repeat("10.0.0.1,", 257) + "]", "at most 256"},
		{"deny:", "f:3: deny: has no value"},
		{"deny: {agents: }", "deny.agents: has no value"},
		{"deny: {agents: [(none)]}", "can only be denied by their address"},
		{"deny: {agents: [Linux]}", "common browser"},
		{"deny: {agents: [Macintosh]}", "common browser"},
		{"deny: {agents: ['Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome']}", "common browser"},
		{"deny: {agents: [Mozilla/5.0 (Macintosh) AppleWebKit/537.36 (KHTML]}", "splits a whole agent at its comma"},
		{"deny: {agents: ['GPTBot, CCBot']}", "looks like a list"},
		{"deny: {agents: [203.0.113.0/24]}", "an address belongs in deny.addresses"},
		{"deny: [192.0.2.7]", "deny: expected a mapping"},
		{"deny: {agent: [GPTBot]}", `did you mean "agents"?`},
		{"deny: {addresses: [GPTBot]}", "deny.addresses[0]: expected an IP address"},
		{"deny: {addresses: [10.1.2.3/8]}", "10.0.0.0/8 for the network, or 10.1.2.3 for one"},
		{"deny: {addresses: [" + strings.Repeat("10.0.0.1,", 257) + "]}", "at most 256"},
		{"deny: {agents: [" + strings.Repeat("GPTBot,", 257) + "]}", "at most 256"},
		{"deny: {agents: [GPTBot, Go]}", `deny.agents[1]: "Go" has under 3 characters`},
		{"deny: {agents: ['  a  ']}", "has under 3 characters"},
		{"deny: {agents: [" + strings.Repeat("a", 257) + "]}", "has over 256 characters"},
		{"deny: {agents: [mozilla]}", `"mozilla" is part of a common browser's user agent`},
		{"deny: {agents: [Safari]}", "common browser"},
		{"deny: {agents: [Firefox]}", "common browser"},
		{"deny: {agents: [iPhone]}", "common browser"},
		{"deny: {agents: ['GPTBot|CCBot']}", "looks like a pattern"},
		{"deny: {agents: [“GPTBot”]}", "curly quote"},
		{"private: true\ndeny: {addresses: [10.0.0.1]}", "deny.addresses: has no effect"},
		{"protocol: tcp\npublic_port: 81\ndeny: {agents: [GPTBot]}", "deny.agents: has no effect on a TCP"},
		{"basic_auth:", "has no value"},
		{"basic_auth: {}", "is empty"},
		{"basic_auth: {null: $2y$05$REST}", "is empty"},
		{"basic_auth: bob:hunter2", "expected a mapping"},
		{"basic_auth: ['bob:$2y$05$REST']", "expected a mapping"},
		{"basic_auth: {bob:$2y$05$REST}", "with a space"},
		{"basic_auth: {bob: }", "the hash is empty"},
		{"basic_auth:\n  bob: hunter2", "f:4: basic_auth.bob: expected a bcrypt hash, got a plain password"},
		{"basic_auth: {bob: 'sealed:hunter2'}", "htpasswd -nB"},
		{"basic_auth: {bob: $apr1$hunter2$abc}", "another kind"},
		{"basic_auth: {bob: $2y$05.hunter2}", "read as a variable"},
		{"basic_auth: {bob: $$2y$$05$$REST}", "$$ in place of $"},
		{"basic_auth: {bob: 'bob:$2y$05$REST'}", "starts with a user name"},
		{"basic_auth: {bob: '$2y$05$REST '}", "spaces or a line break"},
		{"basic_auth: {bob: $2y$15$REST}", "cost of 4 to 14, got 15"},
		{"rate_limit:", "has no value"},
		{"rate_limit: {}", "rate_limit.requests: expected 1 to 1000000, got 0"},
		{"rate_limit: {requests: 1000001}", "rate_limit.requests"},
		{"rate_limit: {requests: 1, per: 0s}", "rate_limit.per: \"0s\" is not allowed: use another value, or omit the key to get the default (1s)"},
		{"rate_limit: {requests: 1, per: 25h}", "rate_limit.per"},
		{"rate_limit: {requests: 1, per: -1s}", "rate_limit.per"},
		{"rollout: {max_errors: }", "f:3: rollout.max_errors: has no value: write 'max_errors: 5%'"},
		{"rollout.max_errors: 5%", "unknown key; write 'rollout: {max_errors: VALUE}'"},
		{"private: true\ncompress: true", "compress: has no effect on a private"},
		{"private: true\nallow: [10.0.0.1]", "allow: has no effect"},
		{"private: true\nports: [{public: 81, container: 22}]\nrate_limit: {requests: 1}", "rate_limit: has no effect"},
		{"protocol: tcp\nkeep_alive: false", "keep_alive: has no effect on a TCP"},
		{"protocol: http2\nkeep_alive: false", "keep_alive: cannot be false with 'protocol: http2'"},
		{"protocol: tcp\nbuffer: false", "buffer: has no effect on a TCP"},
		{"run_once: true\nbuffer: true", "buffer: cannot be set for a service that runs once"},
		{"max_in_flight: -1", "max_in_flight: expected 1 to 1000000 requests from each node to one container, got -1"},
		{"max_in_flight: 1000001", "got 1000001; omit it for no limit"},
		{"max_in_flight: auto", `max_in_flight: expected an integer, got "auto"`},
		{"max-in-flight: 8", `did you mean "max_in_flight"?`},
		{"in_flight: 8", "'max_in_flight: N' to limit requests, or 'scale: {in_flight: N}'"},
		{"scale: {max_in_flight: 8}", `"max_in_flight" belongs at the top level`},
		{"protocol: tcp\nmax_in_flight: 8", "max_in_flight: has no effect on a TCP"},
		{"run_once: true\nmax_in_flight: 8", "max_in_flight: cannot be set for a service that runs once"},
		{"protocol: tcp\nsticky: true", "sticky: has no effect on a TCP"},
		{"protocol: tcp\npublic_port: 81\nbasic_auth: {bob: $2y$05$REST}", "basic_auth: has no effect on a TCP"},
	} {
		_, err := Parse("f", proxyOptionsFile(c.keys))
		got := fmt.Sprint(err)
		if !strings.Contains(got, c.want) || strings.Contains(got, "\n") || strings.Contains(got, "hunter2") || strings.Contains(got, saltAndDigest[:8]) {
			t.Errorf("%s: error = %s, want one fault with %q and no secret", c.keys, got, c.want)
		}
	}
}
