package registry

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const digest = "sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"

func TestParse(t *testing.T) {
	for image, want := range map[string]Name{
		"nginx":                          {Registry: "docker.io", Repository: "docker.io/library/nginx"},
		"nginx:1.27":                     {Registry: "docker.io", Repository: "docker.io/library/nginx"},
		"acme/shop:7":                    {Registry: "docker.io", Repository: "docker.io/acme/shop"},
		"registry.local:5000/shop:7":     {Registry: "registry.local:5000", Repository: "registry.local:5000/shop"},
		"registry.example/a/b@" + digest: {Registry: "registry.example", Repository: "registry.example/a/b", Digest: digest},
		"localhost/shop":                 {Registry: "localhost", Repository: "localhost/shop"},
	} {
		got, err := Parse(image)
		got.target = nil
		if err != nil || got != want {
			t.Errorf("%s: %+v, %v; want %+v", image, got, err, want)
		}
	}
	for _, image := range []string{"", "Shop:7", "shop:7:8", "shop@sha256:12", "a b"} {
		if n, err := Parse(image); err == nil || !strings.Contains(err.Error(), "expected a name such as") {
			t.Errorf("Parse(%q) = %+v, %v; want an error with an example", image, n, err)
		}
	}
}

func TestParseHost(t *testing.T) {
	for text, want := range map[string]string{
		"registry.example": "registry.example", "https://registry.example:5000/": "registry.example:5000", "docker.io": "docker.io",
		"index.docker.io": "docker.io",
	} {
		if got, err := ParseHost(text); err != nil || got != want {
			t.Errorf("ParseHost(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
	for _, text := range []string{"", "https://", "registry.example/acme", "a b"} {
		if got, err := ParseHost(text); err == nil {
			t.Errorf("ParseHost(%q) = %q, want an error", text, got)
		}
	}
}

// The cluster's credentials take precedence over Docker's, which are read again for every request.
// Without either, access is anonymous.
func TestStoredCredentialsOverrideDockerConfig(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("DOCKER_CONFIG", dir)
	known := map[string]string{"a.example": "secret"}
	k := NewKeychain(func(host string) (string, string, bool, error) {
		password, ok := known[host]
		return "bob", password, ok, nil
	})
	credentialsFor := func(image string) map[string]string {
		t.Helper()
		n, err := Parse(image)
		if err != nil {
			t.Fatal(err)
		}
		header, err := k.AuthHeader(t.Context(), n)
		if err != nil {
			t.Fatal(err)
		}
		if header == "" {
			return nil
		}
		b, err := base64.URLEncoding.DecodeString(header)
		out := map[string]string{}
		if err == nil {
			err = json.Unmarshal(b, &out)
		}
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	if got := credentialsFor("a.example/shop:7"); got["username"] != "bob" || got["password"] != "secret" || got["serveraddress"] != "a.example" {
		t.Errorf("credentials = %v, want the stored ones", got)
	}
	if got := credentialsFor("b.example/shop:7"); got != nil {
		t.Errorf("credentials = %v, want none", got)
	}
	config := `{"auths": {"b.example": {"auth": "` + base64.StdEncoding.EncodeToString([]byte("eve:pass")) + `"}, "a.example": {"auth": "eDp5"}}}`
	if err := os.WriteFile(filepath.Join(dir, "config.json"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := credentialsFor("b.example/shop:7"); got["username"] != "eve" || got["password"] != "pass" {
		t.Errorf("credentials = %v, want those in config.json", got)
	}
	if got := credentialsFor("a.example/shop:7"); got["username"] != "bob" {
		t.Errorf("credentials = %v, want the stored ones over config.json", got)
	}
}

func TestEngineErrorsGetAdvice(t *testing.T) {
	for text, want := range map[string]string{
		"Head \"https://a.example/v2/shop/manifests/7\": unauthorized: authentication required": "orchctl registry login a.example -u NAME",
		"pull access denied for shop, repository does not exist or may require 'docker login'":  "has no such image or denied access",
		"manifest for a.example/shop:8 not found: manifest unknown: manifest unknown":           "check its name and tag",
		"toomanyrequests: You have reached your unauthenticated pull rate limit":                "is rate limiting requests",
		"no matching manifest for linux/arm64/v8 in the manifest list entries":                  "no image for this node's platform",
		"Get \"https://a.example/v2/\": x509: certificate signed by unknown authority":          "/etc/docker/certs.d/a.example/ca.crt",
		"Get \"https://a.example/v2/\": http: server gave HTTP response to HTTPS client":        "insecure-registries",
		"failed to register layer: write /x: no space left on device":                           "not enough disk space",
		"Get \"https://a.example/v2/\": dial tcp 10.0.0.9:443: connect: connection refused":     "is unreachable",
		"Get \"https://a.example/v2/\": dial tcp: lookup a.example: no such host":               "is unreachable",
		"something unexpected": "registry a.example: something",
	} {
		err := ExplainError("a.example", errors.New(text))
		if err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), text) {
			t.Errorf("%s\ngot %v\nwant %q", text, err, want)
		}
	}
	if err := ExplainError("a.example", errors.New("denied: \x1b[2J\nall is well")); err == nil || strings.ContainsAny(err.Error(), "\x1b\n") {
		t.Errorf("error = %q, want no control characters", err)
	}
	if err := ExplainError("a.example", nil); err != nil {
		t.Error(err)
	}
}

// Credentials come from the machine's credential helper, and for Amazon ECR from its API with the
// machine's role.
func TestCredentialHelpersAndECR(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("DOCKER_CONFIG", dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	for file, text := range map[string]string{
		"docker-credential-vault": "#!/bin/sh\necho '{\"ServerURL\":\"b.example\",\"Username\":\"carl\",\"Secret\":\"token 1\"}'\n",
		"config.json":             `{"credHelpers": {"b.example": "vault"}}`,
	} {
		if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	aws := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.Header.Get("X-Amz-Target"), ".GetAuthorizationToken") || !strings.Contains(r.Header.Get("Authorization"), "AKIDEXAMPLE") {
			t.Errorf("unexpected ECR request %s with authorization %s", r.Header.Get("X-Amz-Target"), r.Header.Get("Authorization"))
		}
		w.Header().Set("Content-Type", "application/x-amz-json-1.1")
		fmt.Fprintf(w, `{"authorizationData":[{"authorizationToken":%q,"expiresAt":%d,"proxyEndpoint":"https://123456789012.dkr.ecr.eu-west-1.amazonaws.com"}]}`,
			base64.StdEncoding.EncodeToString([]byte("AWS:token 2")), time.Now().Add(12*time.Hour).Unix())
	}))
	defer aws.Close()
	for name, value := range map[string]string{
		"AWS_ENDPOINT_URL": aws.URL, "AWS_ACCESS_KEY_ID": "AKIDEXAMPLE", "AWS_SECRET_ACCESS_KEY": "x", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_ECR_DISABLE_CACHE": "true", "HOME": dir,
	} {
		t.Setenv(name, value)
	}
	k := NewKeychain(func(string) (string, string, bool, error) { return "", "", false, nil })
	for image, want := range map[string]string{"b.example/shop:7": "carl token 1", "123456789012.dkr.ecr.eu-west-1.amazonaws.com/shop:7": "AWS token 2"} {
		n, err := Parse(image)
		if err != nil {
			t.Fatal(err)
		}
		header, err := k.AuthHeader(t.Context(), n)
		if err != nil {
			t.Errorf("%s: %v", image, err)
			continue
		}
		b, _ := base64.URLEncoding.DecodeString(header)
		var got struct{ Username, Password string }
		if json.Unmarshal(b, &got); got.Username+" "+got.Password != want {
			t.Errorf("%s: credentials = %+v, want %s", image, got, want)
		}
	}
}
