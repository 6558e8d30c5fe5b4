package aws_test

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"go.yaml.in/yaml/v3"
)

// renderUserData renders first-boot.sh as templatefile does, and checks that main.tf passes each value.
func renderUserData(t *testing.T, values map[string]string) string {
	t.Helper()
	source, err := os.ReadFile("first-boot.sh")
	if err != nil {
		t.Fatal(err)
	}
	main := string(readSources(t)["main.tf"])
	with := map[string]cty.Value{}
	for name, value := range values {
		if !regexp.MustCompile(`(?m)^    ` + name + ` +=`).MatchString(main) {
			t.Errorf("main.tf does not pass %s to first-boot.sh", name)
		}
		with[name] = cty.StringVal(value)
	}
	template, diags := hclsyntax.ParseTemplate(source, "first-boot.sh", hcl.InitialPos)
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	text, diags := template.Value(&hcl.EvalContext{Variables: with})
	if diags.HasErrors() {
		t.Fatal(diags)
	}
	return text.AsString()
}

// TestFirstBoot runs the user data in a temporary directory. apt-get, systemctl and aws are fakes
// that record their arguments; the tests in scripts/test/machines use the real ones.
func TestFirstBoot(t *testing.T) {
	web := httptest.NewServer(http.FileServerFS(os.DirFS("testdata")))
	defer web.Close()
	const deb = "testdata/orch_0.1+abc_arm64.deb"
	content, err := os.ReadFile(deb)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(content)
	right := hex.EncodeToString(sum[:])
	for name, c := range map[string]struct {
		url  string
		sum  string
		want string // the last recorded commands
	}{
		"from the bucket":      {"s3://orch-notices-1/orch.deb", right, "apt-get install -y awscli\naws s3 --region eu-west-1 cp --only-show-errors s3://orch-notices-1/orch.deb /tmp/PACKAGE\napt-get install -y /tmp/PACKAGE\nsystemctl enable --now orchaws.service\n"},
		"from a presigned URL": {web.URL + "/orch_0.1%2Babc_arm64.deb?X-Amz-Expires=60&X-Amz-Signature=$1", right, "apt-get install -y /tmp/PACKAGE\nsystemctl enable --now orchaws.service\n"},
		"wrong checksum":       {web.URL + "/orch_0.1%2Babc_arm64.deb", strings.Repeat("0", 64), "apt-get install -y ca-certificates curl docker-cli docker.io restic\n"},
	} {
		t.Run(name, func(t *testing.T) {
			root, bin := t.TempDir(), t.TempDir()
			id := filepath.Join(root, "var/lib/cloud/data/instance-id")
			if err := os.MkdirAll(filepath.Dir(id), 0o755); err != nil {
				t.Fatal(err)
			}
			record := "#!/bin/sh\necho \"$(basename \"$0\") $*\" >>'" + root + "/calls'\n"
			download := `for to; do :; done; cp "$OLDPWD/` + deb + `" "$to"`
			for path, text := range map[string]string{id: "i-0123456789abcdef0\n", filepath.Join(bin, "apt-get"): record, filepath.Join(bin, "systemctl"): record, filepath.Join(bin, "aws"): record + download} {
				if err := os.WriteFile(path, []byte(text), 0o755); err != nil {
					t.Fatal(err)
				}
			}
			script := renderUserData(t, map[string]string{
				"package_url": c.url, "region": "eu-west-1", "package_sha256": c.sum,
				"notices": "s3://orch-notices-1?region=eu-west-1", "snapshots": "s3://orch-snapshots-1?region=eu-west-1",
			})
			cmd := exec.CommandContext(t.Context(), "bash")
			cmd.Stdin = strings.NewReader(script)
			cmd.Env = append(os.Environ(), "ROOT="+root, "AWS_ENDPOINT_URL_S3=", "PATH="+bin+":"+os.Getenv("PATH"), "TMPDIR="+t.TempDir())
			if out, err := cmd.CombinedOutput(); (err == nil) != (c.sum == right) {
				t.Fatalf("%v\n%s", err, out)
			}
			read := func(path string) string {
				b, err := os.ReadFile(filepath.Join(root, path))
				if err != nil {
					t.Fatal(err)
				}
				return string(b)
			}
			calls := regexp.MustCompile(`-o \S+ |-qq |/\S+(/tmp\.[^/ \n]+/orch\.deb)`).ReplaceAllStringFunc(read("calls"), func(s string) string {
				if strings.HasSuffix(s, ".deb") {
					return "/tmp/PACKAGE"
				}
				return ""
			})
			if !strings.HasSuffix(calls, c.want) {
				t.Errorf("recorded commands:\n%s\nwant them to end with:\n%s", calls, c.want)
			}
			if got, want := read("etc/default/orchd"), `ORCHD_OPTS="--node-id i-0123456789abcdef0 --profile cloud --snapshot-to s3://orch-snapshots-1?region=eu-west-1"`+"\n"; got != want {
				t.Errorf("/etc/default/orchd = %q, want %q", got, want)
			}
			var settings map[string]string
			if err := yaml.Unmarshal([]byte(read("etc/orch/aws.yaml")), &settings); err != nil || settings["notices"] != "s3://orch-notices-1?region=eu-west-1" || settings["snapshots"] != "s3://orch-snapshots-1?region=eu-west-1" {
				t.Errorf("aws.yaml = %v (error: %v), want both bucket URLs", settings, err)
			}
		})
	}
}
