package dns

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"orch/scripts/testkit/testutil"
)

// TestUpdateSetsAddressesAndDetectsConflicts uses a real server. Each address family is updated
// separately, and a concurrent change is not overwritten.
func TestUpdateSetsAddressesAndDetectsConflicts(t *testing.T) {
	d := testutil.NewDNS(t)
	n, err := New("acts.example.com", d.Addr, d.Key)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := n.Published(t.Context()); err != nil || len(got) != 0 {
		t.Fatalf("before the name exists: Points = %q, %v, want none", got, err)
	}
	for _, c := range []struct {
		to, want []string
		changed  bool
	}{
		{[]string{"127.0.0.3", "127.0.0.2"}, []string{"127.0.0.2", "127.0.0.3"}, true},
		{[]string{"127.0.0.2", "127.0.0.3"}, []string{"127.0.0.2", "127.0.0.3"}, false},
		{[]string{"127.0.0.2", "::1"}, []string{"127.0.0.2", "::1"}, true},
		{[]string{"127.0.0.9"}, []string{"127.0.0.9", "::1"}, true},
		{nil, []string{"127.0.0.9", "::1"}, false},
	} {
		changed, err := n.Publish(t.Context(), c.to)
		got, rerr := d.Resolver().LookupHost(t.Context(), "acts.example.com")
		slices.Sort(got)
		if err != nil || rerr != nil || changed != c.changed || !slices.Equal(got, c.want) {
			t.Errorf("Point(%q) = %t, %v; lookup = %q, %v, want %q", c.to, changed, err, got, rerr, c.want)
		}
	}
	stale := n.buildUpdate("example.com.", []rrsetChange{{want: mustRecords(t, n, "127.0.0.4")}})
	if _, err := n.exchange(t.Context(), stale); err == nil || !strings.Contains(err.Error(), "has changed since it was read") {
		t.Errorf("stale update: err = %v, want a conflict", err)
	}
}

func mustRecords(t *testing.T, n *Name, addrs ...string) []dns.RR {
	t.Helper()
	records, err := n.desiredRecords(addrs, dns.TypeA)
	if err != nil {
		t.Fatal(err)
	}
	return records
}

func TestUpdateErrorsSuggestFix(t *testing.T) {
	d := testutil.NewDNS(t)
	good, err := os.ReadFile(d.Key)
	if err != nil {
		t.Fatal(err)
	}
	file := func(text string, mode os.FileMode) string {
		path := filepath.Join(t.TempDir(), "key")
		if err := os.WriteFile(path, []byte(text), mode); err != nil {
			t.Fatal(err)
		}
		return path
	}
	edit := func(old, new string) string { return file(strings.Replace(string(good), old, new, 1), 0o600) }
	for _, c := range []struct{ name, server, key, want string }{
		{"acts.example.com", d.Addr, d.Key + ".not", "no such file"},
		{"acts.example.com", d.Addr, file(string(good), 0o640), "is readable by other users: run 'chmod 600"},
		{"acts.example.com", d.Addr, edit(`"orch"`, `"other"`), "key other was rejected: "},
		{"acts.example.com", d.Addr, edit(`secret "`, `secret "AAAA`), "the secret of key orch in"},
		{"acts.example.com", d.Addr, edit("sha256", "md5"), "unsupported algorithm"},
		{"acts.example.com", testutil.ReserveAddr(), d.Key, "connection refused"},
		{"else.example.com", d.Addr, d.Key, "and allows it to update else.example.com"},
		{"acts.example.org", d.Addr, d.Key, "request refused: check that the server is authoritative for acts.example.org"},
		{"other.example.com", d.Addr, d.Key, "remove the CNAME"},
	} {
		n, err := New(c.name, c.server, c.key)
		if err != nil {
			t.Fatal(err)
		}
		if _, err = n.Publish(t.Context(), []string{"127.0.0.2"}); err == nil ||
			!strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: err = %v, want %q", c.name, err, c.want)
		}
	}
	for _, name := range []string{"", "acts", "a..b"} {
		if _, err := New(name, d.Addr, d.Key); err == nil {
			t.Errorf("New(%q) succeeded, want an error", name)
		}
	}
}

// TestParseKey covers the formats that BIND's and Knot's tools write.
func TestParseKey(t *testing.T) {
	want := tsigKey{"orch.", "hmac-sha256.", "c2VjcmV0"}
	for _, text := range []string{
		"key \"orch\" {\n\talgorithm hmac-sha256;\n\tsecret \"c2VjcmV0\";\n};\n",
		"# by hand\nkey orch { secret c2VjcmV0; algorithm HMAC-SHA256; }",
		"hmac-sha256:orch:c2VjcmV0\n",
	} {
		if k, err := parseKey(text); err != nil || k != want {
			t.Errorf("parseKey(%q) = %v, %v, want the test key", text, k, err)
		}
	}
	for _, text := range []string{"", "c2VjcmV0", "key orch {}", "hmac-sha256::c2VjcmV0", "hmac-sha256:orch:?", "hmac-sha1:orch:c2VjcmV0"} {
		if k, err := parseKey(text); err == nil {
			t.Errorf("parseKey(%q) = %v, want an error", text, k)
		} else if strings.Contains(err.Error(), "c2VjcmV0") {
			t.Errorf("the error reveals the secret: %v", err)
		}
	}
}

func FuzzParseKey(f *testing.F) {
	f.Add("key \"orch\" {\n\talgorithm hmac-sha256;\n\tsecret \"c2VjcmV0\";\n};\n")
	f.Add("hmac-sha256:orch:c2VjcmV0")
	f.Fuzz(func(t *testing.T, text string) {
		if k, err := parseKey(text); err == nil && (k.name == "" || k.secret == "" || k.algorithm == "") {
			t.Errorf("parseKey(%q) = %v, want all fields set", text, k)
		}
	})
}

func TestSlashesInSecretAreNotAComment(t *testing.T) {
	for text, want := range map[string]string{
		"// a comment\nkey \"orch\" { // \"another\n\talgorithm hmac-sha256;# a third\n\tsecret \"//ab//8=\";// secret \"AAAA\";\n};": "//ab//8=",
		"key orch { algorithm hmac-sha256; secret ab//cd8=; };":                                                                       "ab//cd8=",
		"hmac-sha256:orch://ab//8= # a comment\n":                                                                                     "//ab//8=",
	} {
		if k, err := parseKey(text); err != nil || k.secret != want {
			t.Errorf("parseKey(%q) = %q, %v, want %q", text, k.secret, err, want)
		}
	}
}
