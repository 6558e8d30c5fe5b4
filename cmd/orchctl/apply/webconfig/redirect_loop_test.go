package webconfig

import "testing"

func TestRedirectLoops(t *testing.T) {
	const (
		file     = "/etc/nginx/conf.d/site.conf"
		redirect = "return 301 https://$host$request_uri;"
		scheme   = "proxy_set_header X-Forwarded-Proto $scheme;"
	)
	loop := RedirectLoop{File: file, Line: 1, IsRedirect: true}
	wrongScheme := RedirectLoop{File: file, Line: 1}

	for text, want := range map[string]RedirectLoop{
		"server { listen 80; " + redirect + " }":                              loop,
		"server { location / { return https://${server_name}/; } }":           loop,
		"server { location / { " + scheme + " } }":                            wrongScheme,
		"http { " + scheme + " server {} }":                                   wrongScheme,
		"server { listen 443 ssl; location / { " + scheme + " } }":            {},
		"server { listen 8080; " + redirect + " }":                            {},
		"server { if ($http_x_forwarded_proto = http) { " + redirect + " } }": {},
		"server { return 301 https://shop.example$request_uri; }":             {},
		"server { return 301 https://$hostname/; }":                           {},
		"proxy_set_header X-Forwarded-Proto $http_x_forwarded_proto;":         {},
		"# " + scheme: {},
	} {
		c := New(Container{Image: "nginx", Port: 80})
		c.Add(File{Path: file, Content: []byte(text), IsMount: true})

		if got, found := c.FindRedirectLoop(); got != want || found != (want != RedirectLoop{}) {
			t.Errorf("%s: loop = %+v, %t; want %+v", text, got, found, want)
		}
	}
}
