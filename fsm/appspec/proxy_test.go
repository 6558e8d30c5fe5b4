package appspec

import (
	"errors"
	"strings"
	"testing"
)

// Rules that would break responses or cause a redirect loop are refused.
func TestResponseRulesAreValidated(t *testing.T) {
	good := Spec{
		Name: "shop", Image: "x", Hosts: []string{"shop.example", "www.shop.example"}, Page: "<p>Soon",
		Headers:  map[string]string{"Strict-Transport-Security": "max-age=31536000", "Server": ""},
		Redirect: map[string]string{"www.shop.example": "https://shop.example", "/old": "/new", "/new/x": "https://other.example/x"},
	}.WithDefaults()
	if err := good.Validate(); err != nil {
		t.Fatal(err)
	}
	for key, edit := range map[string]func(*Spec){
		"headers.Content-Length":    func(s *Spec) { s.Headers = map[string]string{"Content-Length": "0"} },
		"headers.A B":               func(s *Spec) { s.Headers = map[string]string{"A B": "0"} },
		"headers.X":                 func(s *Spec) { s.Headers = map[string]string{"X": "a\r\nSet-Cookie: b"} },
		"redirect.other.example":    func(s *Spec) { s.Redirect = map[string]string{"other.example": "https://shop.example"} },
		"redirect.www.shop.example": func(s *Spec) { s.Redirect = map[string]string{"www.shop.example": "https://WWW.shop.example/x"} },
		"redirect./old":             func(s *Spec) { s.Redirect = map[string]string{"/old": "/old/new"} },
		"redirect./a":               func(s *Spec) { s.Redirect = map[string]string{"/a": "//evil.example"} },
		"redirect./b":               func(s *Spec) { s.Redirect = map[string]string{"/b": "javascript:alert(1)"} },
		"page":                      func(s *Spec) { s.Page = strings.Repeat("<", MaxPage+1) },
	} {
		s := good
		edit(&s)
		var faults SpecError
		if !errors.As(s.Validate(), &faults) || len(faults) != 1 || faults[0].Key != key {
			t.Errorf("%s: %v", key, faults)
		}
	}
}
