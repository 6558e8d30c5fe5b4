package fsm

import (
	"strings"
	"testing"

	"orch/fsm/appspec"
)

func TestUnreachableRedirectIsRefusedUnlessStored(t *testing.T) {
	for _, c := range []struct {
		sources string
		private bool
		want    string
	}{
		{"/cart /cart/old /%63art/older shop.example", false, ""},
		{"/", false, ""},
		{"/old", false, "add /old to routes"},
		{"/carts", false, "add /carts to routes"},
		{"/cart/old?page=1", false, "without ? or #"},
		{"*.shop.example", false, "without *"},
		{"/cart/old /cart/old/", false, "redirect./cart/old takes the same requests"},
		{"/ shop.example", false, "redirect./ takes the same requests"},
		{"/cart/old", true, "only a public HTTP service"},
	} {
		spec := appspec.Spec{Name: "cart", Hosts: []string{"shop.example", "*.shop.example"}, Routes: []string{"/cart"}, Private: c.private, Redirect: map[string]string{}}
		for from := range strings.FieldsSeq(c.sources) {
			spec.Redirect[from] = "https://other.example"
		}
		err := (&State{}).CheckRedirects(spec)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: err = %v, want %q", c.sources, err, c.want)
		}
		if err != nil && !strings.Contains(err.Error(), ": no request reaches this redirect: ") {
			t.Errorf("%s: err = %v, want it to say why the redirect is refused", c.sources, err)
		}
		stored := &State{Services: []Service{{Name: "cart", Spec: spec}}}
		if err := stored.CheckRedirects(spec); err != nil {
			t.Errorf("%s, stored by an earlier release: err = %v, want none", c.sources, err)
		}
	}
}
