package registry

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const ecrHost = "123456789012.dkr.ecr.eu-west-1.amazonaws.com"

func TestRejectionsAreClassified(t *testing.T) {
	for text, want := range map[string]error{
		"unauthorized: authentication required":                                                     ErrUnauthorized,
		"Head \"https://a.example/v2/shop/manifests/7\": no basic auth credentials":                 ErrUnauthorized,
		"unauthorized: incorrect username or password":                                              ErrUnauthorized,
		"denied: requested access to the resource is denied\nunauthorized: authentication required": ErrDenied,
		"denied: Your authorization token has expired. Reauthenticate and try again.":               ErrDenied,
		"unexpected status from HEAD request: 403 Forbidden":                                        ErrDenied,
		"manifest unknown: manifest unknown":                                                        ErrNotFound,
		"dial tcp 10.0.0.9:443: connect: connection refused":                                        nil,
		"toomanyrequests: You have reached your pull rate limit":                                    nil,
	} {
		err := ExplainError("a.example", errors.New(text))
		for _, kind := range []error{ErrUnauthorized, ErrDenied, ErrNotFound} {
			if got := errors.Is(err, kind); got != (kind == want) {
				t.Errorf("%q: matches %q = %t", text, kind, got)
			}
		}
	}
}

func TestAdviceForECRNamesTheRole(t *testing.T) {
	for _, text := range []string{"no basic auth credentials", "denied: User: arn:aws:sts::1:assumed-role/a is not authorized to perform this"} {
		got := ExplainError(ecrHost, errors.New(text)).Error()
		if !strings.Contains(got, "ecr:BatchGetImage") || !strings.Contains(got, "registry logout "+ecrHost) || strings.Contains(got, "registry login") {
			t.Errorf("%q: advice = %s, want the role's permissions and no login", text, got)
		}
	}
}

func TestECRTokenErrorIsReported(t *testing.T) {
	aws := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/x-amz-json-1.1")
		w.WriteHeader(http.StatusBadRequest)
		io.WriteString(w, `{"__type":"AccessDeniedException","message":"role orch-node is not authorized"}`)
	}))
	defer aws.Close()
	for name, value := range map[string]string{
		"AWS_ENDPOINT_URL": aws.URL, "AWS_ACCESS_KEY_ID": "AKIDEXAMPLE", "AWS_SECRET_ACCESS_KEY": "x", "AWS_EC2_METADATA_DISABLED": "true",
		"AWS_ECR_DISABLE_CACHE": "true", "HOME": t.TempDir(), "DOCKER_CONFIG": t.TempDir(),
	} {
		t.Setenv(name, value)
	}
	// A broken helper must not hide the role.
	if err := os.WriteFile(filepath.Join(os.Getenv("DOCKER_CONFIG"), "config.json"), []byte(`{"credsStore": "missing"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	keys := NewKeychain(func(string) (string, string, bool, error) { return "", "", false, nil })
	credentialsFor := func(image string) (string, error) {
		name, err := Parse(image)
		if err != nil {
			t.Fatal(err)
		}
		return keys.AuthHeader(t.Context(), name)
	}
	_, err := credentialsFor(ecrHost + "/shop:7")
	if err == nil || !strings.Contains(err.Error(), "role orch-node is not authorized") || !strings.Contains(err.Error(), "ecr:GetAuthorizationToken") {
		t.Errorf("private registry: error = %v, want the message of AWS and the permissions", err)
	}
	if auth, err := credentialsFor("public.ecr.aws/nginx/nginx:1"); auth != "" || err != nil {
		t.Errorf("public registry: %q, %v; want anonymous access", auth, err)
	}
}
