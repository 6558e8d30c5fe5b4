package machines

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"
	"go.yaml.in/yaml/v3"

	"orch/scripts/testkit/testcluster"
	"orch/scripts/testkit/testutil"
)

// Domain is the value of the module's domain variable.
const Domain = "acts.example.com"

// The buckets that state.tf creates.
const (
	joinBucket     = "lab-notices"
	snapshotBucket = "lab-snapshots"
)

// packageObject is where package.tf uploads the package.
const packageObject = joinBucket + "/orch.deb"

// startCloud starts the container that simulates AWS (scripts/test/machines/cloud) and renders the
// machines' user data. The machines fetch the package from its bucket, as they do with
// package_file. Domain resolves to their addresses.
func (l *Lab) startCloud(ctx context.Context, root, deb string, machines int) error {
	baseURL := "http://" + l.addr(cloudHost)
	l.env = map[string]string{
		"PACKAGES":                          baseURL + ":80",
		"AWS_ENDPOINT_URL_EC2":              baseURL + ":8001",
		"AWS_EC2_METADATA_SERVICE_ENDPOINT": baseURL + ":8002/", // awscli appends a path without a slash
		"AWS_ENDPOINT_URL_S3":               baseURL + ":8003",
		"AWS_ENDPOINT_URL":                  baseURL + ":1", // a closed port
	}
	dir, err := os.MkdirTemp("", "cloud")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	build := exec.CommandContext(ctx, "go", "build", "-o", dir, "./scripts/test/machines/cloud")
	build.Dir, build.Env = root, testutil.StaticBuildEnv()
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build the cloud simulator: %w\n%s", err, out)
	}
	if err := testutil.BuildS3(ctx, dir); err != nil {
		return err
	}
	var files []containerFile
	for path, to := range map[string]string{filepath.Join(dir, "cloud"): "usr/local/bin/cloud", filepath.Join(dir, "versitygw"): "usr/local/bin/versitygw", deb: "srv/files/" + filepath.Base(deb), filepath.Join(root, "deploy/aws/dns.tf"): "srv/dns.tf"} {
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		files = append(files, containerFile{to, text})
	}
	spec, err := actsSpec(root)
	if err != nil {
		return err
	}
	files = append(files, containerFile{"srv/buckets/" + joinBucket + "/acts.yaml", spec})
	content, err := os.ReadFile(deb)
	if err != nil {
		return err
	}
	files = append(files, containerFile{"srv/buckets/" + packageObject, content})
	if l.userData, err = renderUserData(root, content); err != nil {
		return err
	}
	var public []string
	for i := range machines {
		public = append(public, l.addr(firstNodeHost+i))
	}
	name := l.Name + "-cloud"
	if err := l.startContainer(ctx, name, cloudHost, files, nil, "cloud", Domain, strings.Join(public, ","), joinBucket, snapshotBucket); err != nil {
		return err
	}
	return testcluster.Poll(ctx, 100*time.Millisecond, func() error {
		err := get(ctx, l.env["PACKAGES"])
		if running, _ := testcluster.Docker(ctx, "inspect", "-f", "{{.State.Running}}", name); err != nil && running == "false" {
			output, _ := testcluster.Docker(ctx, "logs", name)
			return fmt.Errorf("%s %w: %s", name, testcluster.ErrExited, output)
		}
		return err
	})
}

// actsSpec returns the spec of the photo service as acts.tf renders it without a database: one
// container, with its data on one machine's disk.
func actsSpec(root string) ([]byte, error) {
	text, err := os.ReadFile(filepath.Join(root, "deploy/acts.yaml"))
	if err != nil {
		return nil, err
	}
	spec := map[string]any{}
	if err := yaml.Unmarshal(text, &spec); err != nil {
		return nil, err
	}
	spec["hosts"] = []string{Domain}
	spec["scale"].(map[string]any)["max"] = 1
	return yaml.Marshal(spec)
}

// renderUserData renders first-boot.sh as main.tf does.
func renderUserData(root string, deb []byte) (string, error) {
	source, err := os.ReadFile(filepath.Join(root, "deploy/aws/first-boot.sh"))
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(deb)
	template, diags := hclsyntax.ParseTemplate(source, "first-boot.sh", hcl.InitialPos)
	if diags.HasErrors() {
		return "", diags
	}
	text, diags := template.Value(&hcl.EvalContext{Variables: map[string]cty.Value{
		"package_url":    cty.StringVal("s3://" + packageObject),
		"region":         cty.StringVal("us-east-1"),
		"package_sha256": cty.StringVal(hex.EncodeToString(sum[:])),
		"notices":        cty.StringVal("s3://" + joinBucket + "?region=us-east-1"),
		"snapshots":      cty.StringVal("s3://" + snapshotBucket + "?region=us-east-1"),
	}})
	if diags.HasErrors() {
		return "", diags
	}
	return text.AsString(), nil
}

// ensureImage returns the name of the machine image and builds it if its sources have changed.
func ensureImage(ctx context.Context, root string) (string, error) {
	return runImageScript(ctx, filepath.Join(root, "scripts/test/machines/image"))
}

func runImageScript(ctx context.Context, script string) (string, error) {
	cmd := exec.CommandContext(ctx, script)
	var output bytes.Buffer
	cmd.Stderr = &output
	name, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("build the machine image: %w\n%s", err, output.Bytes())
	}
	return strings.TrimSpace(string(name)), nil
}

// containerFile is a file that is copied into a container before it starts, with mode 0755.
type containerFile struct {
	path    string
	content []byte
}

func copyFiles(ctx context.Context, container string, files []containerFile) error {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, f := range files {
		err := w.WriteHeader(&tar.Header{Name: f.path, Mode: 0o755, Size: int64(len(f.content))})
		if _, err2 := w.Write(f.content); err != nil || err2 != nil {
			return errors.Join(err, err2)
		}
	}
	if err := w.Close(); err != nil || len(files) == 0 {
		return err
	}
	cmd := exec.CommandContext(ctx, "docker", "cp", "-", container+":/")
	cmd.Stdin = &b
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("docker cp to %s: %w: %s", container, err, out)
	}
	return nil
}
