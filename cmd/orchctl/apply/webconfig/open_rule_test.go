package webconfig

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

const (
	nginxMain  = "/etc/nginx/nginx.conf"
	nginxSite  = "/etc/nginx/conf.d/site.conf"
	apacheSite = "/etc/apache2/sites-enabled/site.conf"

	dockerOnly = "allow 172.16.0.0/12; deny all;"
	adminSite  = "server { listen 80; location /admin { " + dockerOnly + " } }"
	realIP     = "set_real_ip_from 172.16.0.0/12; real_ip_header X-Forwarded-For;"

	adminSection = "<Location /admin>\nRequire ip 172.16.0.0/12\n</Location>\n"
)

type files map[string]string

// find looks for an open rule in files of mounted directories, in a cluster with a private and a public node.
func find(t testing.TB, c Container, mounted files) (OpenRule, bool) {
	c.Port = cmp.Or(c.Port, 80)
	config := New(c)
	for path, content := range mounted {
		config.Add(File{Path: path, Content: []byte(content)})
	}

	rule, found, err := config.FindOpenRule(func() ([]netip.Addr, error) {
		return []netip.Addr{netip.MustParseAddr("192.168.7.2"), netip.MustParseAddr("203.0.113.9"),
			netip.MustParseAddr("127.0.0.1")}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return rule, found
}

func wantRange(t *testing.T, c Container, mounted files, want string) {
	t.Helper()
	if rule, _ := find(t, c, mounted); rule.Range != want {
		t.Errorf("%q: the open range is %q, want %q", mounted, rule.Range, want)
	}
}

func TestNginxRules(t *testing.T) {
	for rules, want := range map[string]string{
		dockerOnly:                                 "172.16.0.0/12",
		"allow 172.17.0.1; deny all;":              "172.17.0.1",
		"allow 172.0.0.0/8; deny all;":             "172.0.0.0/8",
		"allow 10.0.0.0/8; deny all;":              "10.0.0.0/8",
		"allow 10.219.255.0/24; deny all;":         "10.219.255.0/24",
		"allow 10.248.84.0/24; deny all;":          "10.248.84.0/24",
		"allow 192.168.0.0/16; deny all;":          "192.168.0.0/16",
		"allow '203.0.113.9'; deny all;":           "203.0.113.9",
		"allow ${OFFICE}; deny all;":               "${OFFICE}",
		"satisfy any; allow 10.0.0.0/8;":           "10.0.0.0/8",
		"limit_except GET { " + dockerOnly + " }":  "172.16.0.0/12",
		"add_header A '#}'; " + dockerOnly:         "172.16.0.0/12",
		"if ($a) { return 404; } " + dockerOnly:    "172.16.0.0/12",
		"allow 127.0.0.1; allow ::1; deny all;":    "",
		"allow 192.168.1.0/24; deny all;":          "",
		"allow 10.8.0.0/24; deny all;":             "",
		"allow 172.18.0.0/16; deny all;":           "",
		"allow 172.17.0.3; deny all;":              "",
		"allow 198.51.100.0/24; deny all;":         "",
		"allow ${UNSET}; deny all;":                "",
		"allow 172.16.0.0/12;":                     "",
		"allow 172.16.0.0/12; allow all;":          "",
		"deny all; allow 172.16.0.0/12;":           "",
		"deny 172.16.0.0/15; " + dockerOnly:        "",
		"# allow 10.0.0.0/8;\n deny all;":          "",
		"add_header A 'x;\n" + dockerOnly + "';":   "",
		dockerOnly + " return 200;":                "",
		realIP + dockerOnly:                        "",
		realIP + "allow 10.0.0.0/8; " + dockerOnly: "10.0.0.0/8",
	} {
		c := Container{Env: map[string]string{"OFFICE": "10.0.0.0/8"}}
		wantRange(t, c, files{nginxSite: "server { location /a { " + rules + "\n} }"}, want)
	}
}

func TestNginxListeners(t *testing.T) {
	for listen, isReached := range map[string]bool{
		"80 default_server": true, "[::]:80": true, "0.0.0.0:80": true, "8081; listen 80": true, "${UNSET}": true,
		"8081": false, "443 ssl": false, "${STATUS_PORT}": false,
		"127.0.0.1:80": false, "127.0.0.1": false, "[::1]:80": false, "localhost:80": false, "unix:/run/a": false,
	} {
		c := Container{Env: map[string]string{"STATUS_PORT": "8081"}}
		_, found := find(t, c, files{nginxSite: "server { listen " + listen + "; " + dockerOnly + " }"})
		if found != isReached {
			t.Errorf("listen %s: found = %t, want %t", listen, found, isReached)
		}
	}
}

func TestNginxFiles(t *testing.T) {
	const snippet = "/etc/nginx/snippets/internal.conf"
	const cloudflare = "set_real_ip_from 198.51.100.0/24; real_ip_header CF-Connecting-IP;"
	for name, c := range map[string]struct {
		files files
		open  string
	}{
		"a template":       {files{"/etc/nginx/templates/a.conf.template": adminSite}, "/etc/nginx/templates"},
		"Debian's layout":  {files{"/etc/nginx/sites-available/default": adminSite}, "/etc/nginx/sites"},
		"rules for a host": {files{nginxMain: "http { " + dockerOnly + " server {} }"}, nginxMain},
		"an included rule": {files{nginxSite: "server { include snippets/*.conf; }", snippet: dockerOnly}, snippet},
		"only Cloudflare":  {files{nginxSite: cloudflare + adminSite}, nginxSite},
		"another header":   {files{nginxSite: "set_real_ip_from 0.0.0.0/0; real_ip_header A;" + adminSite}, nginxSite},
		"another server":   {files{nginxSite: "server { " + realIP + " }" + adminSite}, nginxSite},
		"a hidden list":    {files{nginxSite: realIP + "server { " + cloudflare + dockerOnly + " }"}, nginxSite},

		"the default header": {files: files{nginxSite: "set_real_ip_from 0.0.0.0/0;" + adminSite}},
		"restored elsewhere": {files: files{nginxSite: adminSite, "/etc/nginx/conf.d/ip.conf": realIP}},
		"restored in main":   {files: files{nginxSite: adminSite, nginxMain: "http {" + realIP + "include conf.d/*;}"}},
		"restored in a host": {files: files{nginxMain: "http { " + dockerOnly + " server { " + realIP + " } }"}},
		"an unused snippet":  {files: files{nginxSite: "server {}", snippet: dockerOnly}},
		"a status snippet":   {files: files{nginxSite: "server {listen 81; include " + snippet + ";}", snippet: dockerOnly}},
		"a TCP proxy":        {files: files{nginxMain: "stream { include conf.d/*.conf; }", nginxSite: adminSite}},
		"an example":         {files: files{nginxSite + ".sample": adminSite, "/etc/nginx/README.md": adminSite}},
		"source code":        {files: files{"/app/deploy/nginx/conf.d/site.conf": adminSite}},
		"a cycle":            {files: files{nginxSite: "include *; include *;", nginxMain: "include *; include *;"}},
	} {
		rule, found := find(t, Container{}, c.files)
		if found != (c.open != "") || !strings.HasPrefix(rule.File, c.open) {
			t.Errorf("%s: the open rule is in %q, want %q", name, rule.File, c.open)
		}
	}

	command := Container{Command: []string{"sh", "-c", "nginx -c /app/server.cfg"}}
	wantRange(t, command, files{"/app/server.cfg": "http {" + adminSite + "}"}, "172.16.0.0/12")
}

func TestFixGoesBesideExistingSettings(t *testing.T) {
	rule, _ := find(t, Container{}, files{nginxSite: "\nreal_ip_header CF-Connecting-IP;\n" + adminSite})
	if !strings.Contains(rule.Where, nginxSite+":2") || rule.Line != 3 {
		t.Errorf("rule = %+v, want line 3, and a fix beside line 2", rule)
	}
}

func TestApacheRules(t *testing.T) {
	for rules, want := range map[string]string{
		"Require ip 127.0.0.1 172.16.0.0/12":                              "172.16.0.0/12",
		"require IP 127.0.0.1 \\\n 172.17":                                "172.17",
		"Require ip 10.0.0.0/255.0.0.0":                                   "10.0.0.0/255.0.0.0",
		"<RequireAny>\nRequire valid-user\nRequire ip 10\n</RequireAny>":  "10",
		"<RequireAll>\nRequire all granted\nRequire ip 10\n</RequireAll>": "10",
		"Order deny,allow\nDeny from all\nAllow from 192.168.":            "192.168.",
		"Order allow,deny\nAllow from 10":                                 "10",
		"Require local":                                                   "",
		"Require ip 127.0.0.1 ::1 192.168.1 172.22.100":                   "",
		"# Require ip 10":                                                 "",
		"Require not ip 10":                                               "",
		"Require all granted\nRequire ip 10":                              "",
		"<RequireNone>\nRequire ip 10\n</RequireNone>":                    "",
		"Allow from 10":                                                   "",
		"Order allow,deny\nAllow from all\nAllow from 10":                 "",

		"<IfModule !mod_authz_core.c>\nDeny from all\nAllow from 10\n</IfModule>": "",
	} {
		wantRange(t, Container{}, files{apacheSite: "<Location /a>\n" + rules + "\n</Location>"}, want)
	}
}

func TestApacheFiles(t *testing.T) {
	const header, htaccess = "RemoteIPHeader X-Forwarded-For\n", "/var/www/html/admin/.htaccess"
	host := func(port int, body string) string {
		return fmt.Sprintf("<VirtualHost *:%d>\n%s</VirtualHost>\n", port, body)
	}
	for name, c := range map[string]struct {
		image  string
		files  files
		isOpen bool
	}{
		"a virtual host":     {"", files{apacheSite: host(80, adminSection)}, true},
		"another proxy":      {"", files{apacheSite: header + "RemoteIPTrustedProxy 127.0.0.1\n" + adminSection}, true},
		".htaccess":          {"php:8-apache", files{htaccess: "Require ip 10"}, true},
		"another port":       {"", files{apacheSite: host(81, adminSection)}, false},
		"any proxy":          {"", files{apacheSite: header + adminSection}, false},
		"restored in a host": {"", files{apacheSite: adminSection + host(80, header)}, false},
		"restored by image":  {"wordpress:6-apache", files{apacheSite: adminSection}, false},
		".htaccess in nginx": {"nginx", files{htaccess: "Require ip 10"}, false},
	} {
		if _, found := find(t, Container{Image: c.image}, c.files); found != c.isOpen {
			t.Errorf("%s: found = %t, want %t", name, found, c.isOpen)
		}
	}
}

func FuzzFindOpenRule(f *testing.F) {
	f.Add(adminSite, adminSection)
	f.Add("http { include conf.d/*; a '\\'", "<IfModule a>\nInclude *\nAllow from 10.\\\n<")
	f.Fuzz(func(t *testing.T, nginxText, apacheText string) {
		mounted := files{nginxSite: nginxText, apacheSite: apacheText}
		rule, found := find(t, Container{}, mounted)
		if found && (rule.Line < 1 || rule.Line > strings.Count(mounted[rule.File], "\n")+1) {
			t.Errorf("rule = %+v, want a line of its file", rule)
		}
	})
}
