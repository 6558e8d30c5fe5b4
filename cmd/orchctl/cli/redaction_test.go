package cli

import "testing"

func TestHideCredentials(t *testing.T) {
	for text, want := range map[string]string{
		"gunicorn -b :8000 -p 80 app:main":                 "",
		"migrate ${secret:url} https://a.test/x?page=2":    "",
		"registry.test:5000/web@sha256:ab":                 "",
		"migrate postgres://app:s3/c@ret@db/app up":        "migrate postgres://(hidden)@db/app up",
		"migrate app:s3cret@tcp(db)/app":                   "migrate (hidden)@tcp(db)/app",
		"redis-server --requirepass s3cret":                "redis-server --requirepass (hidden)",
		`["redis-server","--requirepass","s3cret"]`:        `["redis-server","--requirepass (hidden)`,
		"sh -c \"PGPASSWORD='s3 cret'\npsql\"":             `sh -c "PGPASSWORD= (hidden)`,
		"https://a.test/ping?token=s3cret":                 "https://a.test/ping?token= (hidden)",
		`curl -H "Authorization: Bearer s3cret" localhost`: `curl -H "Authorization:  (hidden)`,
		"mysqladmin ping -ps3cret":                         "mysqladmin ping -p (hidden)",
		"redis-cli -a s3cret ping":                         "redis-cli -a (hidden)",
		"curl -u ann:s3cret localhost":                     "curl -u (hidden)",
	} {
		if want == "" {
			want = text
		}
		if got := HideCredentials(text); got != want {
			t.Errorf("Hide(%q) = %q, want %q", text, got, want)
		}
	}
}
