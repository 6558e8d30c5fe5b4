package appspec

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestHostsAreValidated(t *testing.T) {
	const name = "a name such as shop.example.com"
	many := make([]string, MaxHosts+1)
	for i := range many {
		many[i] = fmt.Sprintf("s%d.example.com", i)
	}
	for _, c := range []struct {
		hosts []string
		want  string // part of the only fault; empty if the hosts are valid
	}{
		{[]string{"shop.example.com", "*.shop.example.com", "localhost", "my_shop.example", "xn--mnchen-3ya.de", "10.0.0.1", "4.example", "r3---sn-x.example"}, ""},
		{[]string{"Shop.Example.com."}, ""},
		{many[:MaxHosts], ""},
		{many, "hosts: expected at most 100 entries, got 101; *.example.com"},
		{[]string{""}, `hosts[0]: expected ` + name},
		{[]string{"http://shop.example.com"}, `hosts[0]: expected only the name shop.example.com, got "http://shop.example.com"`},
		{[]string{"https://shop.example.com:8443/"}, `only the name shop.example.com, got "https://shop.example.com:8443/"; it applies to every port`},
		{[]string{"shop.example.com/x"}, `only the name shop.example.com, got "shop.example.com/x"; put paths under routes`},
		{[]string{"shop.example.com:80"}, `only the name shop.example.com, got "shop.example.com:80"; it applies to every port`},
		{[]string{"10.0.0.1:80"}, `only the name 10.0.0.1, got "10.0.0.1:80"; it applies to every port`},
		{[]string{"::1"}, "omit hosts to serve an IPv6 address"},
		{[]string{"[::1]:80"}, "omit hosts to serve an IPv6 address"},
		{[]string{"*"}, "omit hosts to serve any host"},
		{[]string{"*."}, "omit hosts to serve any host"},
		{[]string{"shop.*.com"}, name},
		{[]string{"*shop.example.com"}, name},
		{[]string{"*.*.com"}, name},
		{[]string{"shop..com"}, name},
		{[]string{"-shop.com"}, name},
		{[]string{"shop example"}, name},
		{[]string{"münchen.de"}, name}, // package specfile converts it to Punycode first
		{[]string{"10.0.1"}, name},
		{[]string{"10.0.0.256"}, name},
		{[]string{"*.0.0.1"}, name},
		{[]string{strings.Repeat("a", 64) + ".com"}, name},
		{[]string{strings.Repeat("a.", 127) + "com"}, name},
		{[]string{"a.example", "b.example", "A.example."}, `hosts[2]: "A.example." duplicates hosts[0]: list it once`},
	} {
		err := Spec{Name: "shop", Image: "shop:1", Hosts: c.hosts}.WithDefaults().Validate()
		var faults SpecError
		switch {
		case c.want == "" && err != nil:
			t.Errorf("%.3q: %v", c.hosts, err)
		case c.want != "" && (!errors.As(err, &faults) || len(faults) != 1 || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%.3q: %v, want %q", c.hosts, err, c.want)
		}
	}
	wide := Spec{Name: "shop", Image: "shop:1", Hosts: many[:51], Routes: slices.Repeat([]string{"/x"}, 20)}.WithDefaults()
	if err := wide.Validate(); err == nil || !strings.Contains(err.Error(), "at most 1000 combinations of hosts and routes, got 1020") {
		t.Errorf("too many of both: %v", err)
	}
}

// A valid host stays valid when it is normalized. An invalid one gets an explanation, and any name
// suggested in it is valid.
func FuzzHost(f *testing.F) {
	for _, h := range []string{"shop.example.com", "*.Example.com.", "http://a.example:80/x?y#z", "::1", "10.0.0.1", "é.example", "*.", "a/b:c"} {
		f.Add(h)
	}
	f.Fuzz(func(t *testing.T, h string) {
		normal := NormalHost(h)
		if ValidHost(h) {
			if !ValidHost(normal) || NormalHost(normal) != normal || strings.ContainsAny(normal, "/: ") {
				t.Errorf("%q becomes %q", h, normal)
			}
			return
		}
		want := expectedHost(h)
		if proposed, ok := strings.CutPrefix(want, "only the name "); ok {
			if proposed, _, _ = strings.Cut(proposed, "; "); !ValidHost(proposed) {
				t.Errorf("%q: %s", h, want)
			}
		}
		if want == "" {
			t.Errorf("%q is refused without an explanation", h)
		}
	})
}

func TestNormalRoute(t *testing.T) {
	for route, want := range map[string]string{
		"/": "/", "": "/", "//": "/", "/shop": "/shop", "/shop/": "/shop", "//shop": "/shop", "/%73hop": "/shop", "/./shop//": "/shop",
		"/a/../shop": "/shop", "/Shop": "/Shop", "/caf%C3%A9": "/café", "/100%": "/100%",
	} {
		if got := NormalRoute("", route); got != (Route{Path: want}) {
			t.Errorf("%q becomes %q, want %q", route, got, want)
		}
	}
	if got := NormalRoute("*.Shop.Example.com.", "/cart/").String(); got != "*.shop.example.com/cart" {
		t.Errorf("with a host it is %q", got)
	}
}

// The state machine has its own copy, because the standard library may change between Go releases
// and make nodes diverge.
func TestUnescapePathMatchesStandardLibrary(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := rapid.StringOf(rapid.SampledFrom([]rune("%%%/02aFfgé+- "))).Draw(t, "route")
		want, err := url.PathUnescape(s)
		if err != nil {
			want = s
		}
		if got := unescapePath(s); got != want {
			t.Fatalf("%q becomes %q, want %q", s, got, want)
		}
	})
}
